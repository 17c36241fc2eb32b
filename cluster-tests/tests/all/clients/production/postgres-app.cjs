// Runs the commands of docs/guides/postgres-app.md in one shell, on other ports. `OLD` is the
// connection string of an empty PostgreSQL database.
const assert = require("node:assert/strict")
const { QuickstartShell, listBlocks } = require("./shell.cjs")

const { OLD, POSTGRES_BIN } = process.env
assert.ok(OLD && POSTGRES_BIN, "set OLD and POSTGRES_BIN")
const shell = new QuickstartShell(7_780, { OLD, POSTGRES_BIN })
const [start, copy, failOver, stop, ...others] = listBlocks(shell.readPage("guides/postgres-app"), "sh")
assert.deepEqual(others, [])

const APP = `
  create table customers (id serial primary key, email text not null unique);
  create table orders (id serial primary key, customer_id int not null references customers);
  insert into customers (email) values ('ada@example.com');
  insert into orders (customer_id) values (1), (1);`

async function main() {
  await shell.run(`ln -s "$POSTGRES_BIN"/{psql,pg_dump,pg_restore} bin; psql "$OLD" -c "${APP}"`)
  for (const script of [start, copy]) await shell.run(script)
  await shell.run(`aerodb cluster promote 1; leader_pid=$(aerodb quickstart leader-pid)`)
  await shell.run(failOver)
  assert.match(shell.output, /1 \| before\s+2 \| after/)
  // psql ignores the exit status of `\!`, so check that the leader was really killed.
  await shell.run(`[[ $(aerodb quickstart leader-pid) != "$leader_pid" ]]`)
  // The restored rows and sequences have survived.
  await shell.run(`aerodb cluster wait-ready`)
  await shell.run(`psql "$DATABASE_URL" -Atc "insert into orders (customer_id) values (1) returning id > 2"`)
  assert.match(shell.output, /^t$/m)
  await shell.run(`psql "$DATABASE_URL" -Atc "select count(*) from orders"`)
  assert.match(shell.output, /^3$/m)
  await shell.run(stop)
}

main().then(() => process.exit(0), (error) => {
  console.error(error.stack, shell.output)
  process.exit(1)
})
