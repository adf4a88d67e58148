// Exits with 0 if the server in this container is ready. The image has no curl, and this needs no password.

try {
  const response = await fetch('http://127.0.0.1:9121/ready');
  process.stdout.write(await response.text());
  process.exitCode = response.ok ? 0 : 1;
} catch (error) {
  console.log(`the server does not answer on its metrics port: ${error.cause?.message ?? error.message}`);
  process.exitCode = 1;
}
