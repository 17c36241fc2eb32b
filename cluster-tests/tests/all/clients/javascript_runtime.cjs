// The JavaScript runtime of functions, on a node that may reach loopback.
async function main() {
  for (const part of ['./web-apis.cjs', './invocations.cjs', './runtime.cjs'])
    await require(part).check();
}

main().then(
  () => process.exit(0),
  (error) => {
    console.error(error);
    process.exit(1);
  },
);
