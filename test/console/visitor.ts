/** A person in front of the console, who uses either only the mouse or only the keyboard. */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import type { Browser, Locator, Page } from 'playwright-core';

/** A control that takes more presses of Tab counts as unreachable. */
const MAX_TABS = 80;

/** The parts of the DOM that the functions below use in the browser. */
interface DomElement {
  readonly ownerDocument: { readonly activeElement: DomElement };
  compareDocumentPosition(other: DomElement): number;
}

export interface Habits {
  readonly device: 'desktop' | 'phone';
  readonly hand: 'mouse' | 'keyboard';
}

const VIEWPORTS = { desktop: { width: 1360, height: 850 }, phone: { width: 375, height: 740 } };

export class Visitor {
  readonly page: Page;
  /** Script errors, violations of the content security policy, alerts, and requests to other servers. */
  readonly incidents: string[] = [];
  private readonly habits: Habits;

  private constructor(page: Page, habits: Habits) {
    this.page = page;
    this.habits = habits;
  }

  static async arrive(browser: Browser, origin: string, habits: Habits): Promise<Visitor> {
    const colorScheme = habits.hand === 'mouse' ? 'light' : 'dark';
    const page = await browser.newPage({ viewport: VIEWPORTS[habits.device], colorScheme });
    const visitor = new Visitor(page, habits);
    const note = (incident: string): void => void visitor.incidents.push(incident);
    page.on('pageerror', (error) => note(error.message));
    page.on('dialog', (dialog) => note(`alert: ${dialog.message()}`));
    page.on('request', (request) => request.url().startsWith(origin) || note(`request: ${request.url()}`));
    page.on('console', (message) => /Content Security|Trusted/.test(message.text()) && note(message.text()));
    await page.goto(origin);
    return visitor;
  }

  region(name: string): Locator {
    return this.page.getByRole('region', { name, exact: true });
  }

  async press(control: Locator): Promise<void> {
    if (this.habits.hand === 'mouse') return control.click();
    await this.tabTo(control);
    return this.page.keyboard.press('Enter');
  }

  pressButton(scope: Locator | Page, name: string): Promise<void> {
    return this.press(scope.getByRole('button', { name, exact: true }));
  }

  /** Replaces the text of a field. */
  async type(scope: Locator | Page, label: string, text: string): Promise<void> {
    const field = scope.getByLabel(label, { exact: true });
    await (this.habits.hand === 'mouse' ? field.click() : this.tabTo(field));
    await this.page.keyboard.press('ControlOrMeta+a');
    await this.page.keyboard.insertText(text);
  }

  async check(box: Locator): Promise<void> {
    if (await box.isChecked()) return;
    if (this.habits.hand === 'mouse') return box.click();
    await this.tabTo(box);
    return this.page.keyboard.press('Space');
  }

  async visit(title: string): Promise<void> {
    await this.press(this.page.getByRole('navigation').getByRole('link', { name: title }));
    await this.page.getByRole('heading', { level: 1, name: title }).waitFor({ state: 'attached' });
  }

  async logIn(user: string, password: string): Promise<void> {
    await this.type(this.page, 'User', user);
    await this.type(this.page, 'Password', password);
    await this.pressButton(this.page, 'Log in');
  }

  /** Fills the open dialog with escaped bytes, and submits it. */
  async submit(verb: string, fields: Readonly<Record<string, string>> = {}): Promise<void> {
    const dialog = this.page.getByRole('dialog');
    for (const [label, text] of Object.entries(fields)) {
      await this.check(dialog.getByLabel(`Escapes in ${label}`));
      await this.type(dialog, label, text);
    }
    await this.pressButton(dialog, verb);
  }

  /** Like `submit`, and waits until the change is made. */
  async confirm(verb: string, fields?: Readonly<Record<string, string>>): Promise<void> {
    await this.submit(verb, fields);
    await this.page.getByRole('dialog').waitFor({ state: 'detached' });
  }

  /** Checks that the page fits the screen, and saves a picture if KVORUM_SCREENSHOTS names a directory. */
  async look(name: string): Promise<void> {
    const { device, hand } = this.habits;
    const directory = process.env['KVORUM_SCREENSHOTS'];
    if (directory !== undefined) {
      await this.page.screenshot({ path: join(directory, `${name}-${device}-${hand}.png`), fullPage: true });
    }
    assert.equal(await this.page.evaluate('document.documentElement.scrollWidth'), VIEWPORTS[device].width, name);
  }

  private async tabTo(control: Locator): Promise<void> {
    await control.waitFor();
    for (let presses = 0; presses < MAX_TABS; presses++) {
      const key = await control.evaluate((element: DomElement) => {
        const { activeElement } = element.ownerDocument;
        const isBefore = (activeElement.compareDocumentPosition(element) & 2) !== 0;
        return activeElement === element ? undefined : isBefore ? 'Shift+Tab' : 'Tab';
      });
      if (key === undefined) return;
      await this.page.keyboard.press(key);
    }
    assert.fail(`Tab does not reach ${String(control)}`);
  }
}
