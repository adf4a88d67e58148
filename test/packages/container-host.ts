/**
 * Stands in for a container engine. It applies the last stage of the Containerfile to a sandbox, and runs the image's
 * command as the image's user, each time with an IP address, a host name and a volume of its own.
 */

import { join } from 'node:path';
import { commandOf, instructions, textOf } from './containerfile.ts';
import { CHECKOUT, eventually, run, Sandbox } from './sandbox.ts';

export interface Container {
  /** The host name, which also names the volume. */
  readonly name: string;
  /** The arguments of the image's entry point. */
  readonly args: readonly string[];
  /** The contents of the files in /etc/kvorum/conf.d, by name. */
  readonly files: Readonly<Record<string, string>>;
}

/** $1 is the host name, $2 the last byte of the address, and $3 the user. The other parameters are the command. */
const START = `
  name=$1 n=$2 user=$3
  shift 3
  ip netns add "net$n"
  ip link add "veth$n" type veth peer name eth0 netns "net$n"
  ip link set "veth$n" master bridge0 up
  ip -n "net$n" address add "10.77.0.$n/24" dev eth0
  ip -n "net$n" link set eth0 up
  ip -n "net$n" link set lo up
  sed -i "/ $name$/d" /etc/hosts
  echo "10.77.0.$n $name" >>/etc/hosts
  install -d -o "\${user%:*}" -g "\${user#*:}" "/volumes/$name"
  ip netns exec "net$n" sh -ec '
    mount --bind "/volumes/$0" /data
    mount --bind "/files/$0" /etc/kvorum/conf.d
    mount -o remount,bind,ro /
    cd /data
    exec setpriv --reuid "\${1%:*}" --regid "\${1#*:}" --clear-groups --no-new-privs sh -c "shift; exec \\"\\$@\\"" sh "$@"
  ' "$name" "$user" "$@" >"/mnt/$name.log" 2>&1 &
  echo $! >"/mnt/$name.pid"`;

export class ContainerHost {
  readonly sandbox: Sandbox;
  /** The last byte of each container's address. */
  private readonly addresses = new Map<string, number>();
  private lastAddress = 1;

  private constructor(sandbox: Sandbox) {
    this.sandbox = sandbox;
  }

  /** Builds the image. `shared` is an empty folder, which receives the containers' logs. */
  static async create(shared: string): Promise<ContainerHost> {
    await run('sh', [join(CHECKOUT, 'packaging/stage.sh'), join(shared, 'build/usr/lib/kvorum')]);
    await run('cp', ['-R', join(CHECKOUT, 'packaging'), shared]);
    const sandbox = await Sandbox.create(shared);
    for (const { keyword, text } of instructions) {
      const [source = '', target = ''] = text.replace('--from=build ', '/build').split(' ');
      if (keyword === 'RUN') await sandbox.shell(text);
      if (keyword === 'COPY') await sandbox.shell('mkdir -p "${2%/*}"; cp -R "/mnt/$1" "$2"', source, target);
    }
    await sandbox.shell(`
      mkdir /etc/kvorum/conf.d
      ip link add bridge0 type bridge
      ip address add 10.77.0.1/24 dev bridge0
      ip link set bridge0 up`);
    return new ContainerHost(sandbox);
  }

  async start({ name, args, files }: Container): Promise<void> {
    this.addresses.set(name, ++this.lastAddress);
    await this.sandbox.shell('mkdir -p "/files/$1"', name);
    for (const [file, text] of Object.entries(files)) {
      await this.sandbox.shell('printf %s "$2" >"/files/$1"', `${name}/${file}`, text);
    }
    const command = [...commandOf('ENTRYPOINT'), ...(args.length > 0 ? args : commandOf('CMD'))];
    await this.sandbox.shell(START, name, String(this.lastAddress), textOf('USER'), ...command);
  }

  /** Stops the container with SIGTERM. Its volume remains. */
  async stop(name: string): Promise<void> {
    await this.sandbox.shell('kill "$(cat "/mnt/$1.pid")"', name);
    await eventually(() => this.sandbox.shell('grep bye "/mnt/$1.log"', name));
  }

  /** Runs the image's health check in the container's network. Rejects with the container's log if it fails. */
  async checkHealth(name: string): Promise<void> {
    const script = 'log=$1; shift; ip netns exec "$@" || { tail "/mnt/$log.log"; false; }';
    await this.sandbox.shell(script, name, `net${this.addresses.get(name)}`, ...commandOf('HEALTHCHECK'));
  }
}
