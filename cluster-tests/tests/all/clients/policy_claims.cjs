// The part of `write_policies.cjs` that generates claims: absent, null, of every JSON type,
// malformed and in upper case. No role may see or change a row that PostgreSQL denies it.
const assert = require("node:assert/strict")
const { PGlite } = require("@electric-sql/pglite")
const connect = require("postgres").default

const TEAM = "0a1b2c3d-0000-4000-8000-00000000000f"
const OTHER = "0a1b2c3d-0000-4000-8000-0000000000aa"
const ODD_VALUES = [undefined, null, "", "x", 5, true, ["5"], { 5: 1 }]
const METADATA = "auth.jwt() -> 'app_metadata'"
const CONDITIONS = [
  "auth.uid() is not null",
  "auth.uid() is null",
  "team = auth.uid()",
  "team <> auth.uid()",
  "(id = 2 or team = (select auth.uid()))",
  "team in (select team from claim_members where who = auth.uid())",
  "not exists (select from claim_members where who = auth.uid())",
  "office <> auth.jwt() ->> 'sub'",
  "team <> (auth.jwt() ->> 'sub')::uuid",
  "auth.role() = 'authenticated'",
  "auth.role() = 'anon'",
  "auth.jwt() ->> 'aal' <> 'aal2'",
  "auth.jwt() ->> 'aal' is not null",
  "(auth.jwt() ->> 'is_anonymous')::boolean is false",
  "office <> auth.email()",
  "(id = 1 or office = auth.email())",
  // Row 3 is left out: in AeroDB, the empty `phone` of a user without a number is null.
  "id < 3 and office = auth.jwt() ->> 'phone'",
  `office = ${METADATA} ->> 'office'`,
  `office <> ${METADATA} ->> 'office'`,
  `team = (${METADATA} ->> 'team')::uuid`,
  `team <> (${METADATA} ->> 'team')::uuid`,
  `team::text = ${METADATA} ->> 'team'`,
  `${METADATA} -> 'office' ? office`,
  `not (${METADATA} ->> 'office')::boolean`,
]
const PLATFORM = `create role anon; create role authenticated;
  create schema auth; grant usage on schema auth to public;
  create function auth.jwt() returns jsonb language sql stable
    return nullif(current_setting('request.jwt.claims', true), '')::jsonb;
  create function auth.uid() returns uuid language sql stable return (auth.jwt() ->> 'sub')::uuid;
  create function auth.role() returns text language sql stable return auth.jwt() ->> 'role';
  create function auth.email() returns text language sql stable return auth.jwt() ->> 'email';`
// A malformed claim, and a denied write.
const DENIALS = ["22P02", "42501"]

const listIds = (rows) => Array.from(rows, (row) => row.id).sort()

// The IDs that `statement` returns, which are none if it is denied. Its changes are rolled back.
async function runAs(query, role, claims, statement) {
  await query("begin")
  try {
    if (claims !== undefined) await query(`set local request.jwt.claims = '${JSON.stringify(claims)}'`)
    await query(`set local role ${role}`)
    return listIds(await query(statement))
  } catch (error) {
    assert.ok(DENIALS.includes(error.code), `${JSON.stringify(claims)}: ${statement}: ${error}`)
    return []
  } finally {
    await query("rollback")
  }
}

module.exports = async function compareClaims({ admin, below, oneOf, node, rounds, seed }) {
  const tables = CONDITIONS.map((condition, at) => ({ name: `claims_${at}`, condition }))
  const define = ({ name, condition }) => `
    create table ${name} (id int primary key, office text, team uuid, note text);
    insert into ${name} (id, office, team) values (1, '5', '${TEAM}'), (2, 'true', '${OTHER}'), (3, '', null);
    alter table ${name} enable row level security;
    grant select, update, delete on ${name} to anon, authenticated;
    ${below(3) ? `create policy p on ${name}` : `create policy every_row on ${name} using (true);
    create policy p on ${name} as restrictive`} using (${condition});`
  const members = `create table claim_members (who uuid primary key, team uuid not null);
    grant select on claim_members to anon, authenticated;
    insert into claim_members values ('${TEAM}', '${OTHER}');`
  const postgres = new PGlite()
  await postgres.exec(PLATFORM)
  for (const sql of [members, ...tables.map(define)]) {
    await postgres.exec(sql)
    await admin("POST", "/admin/sql", { sql })
  }
  const connection = connect(process.env.DATABASE_URL, { max: 1, fetch_types: false })
  const inPostgres = async (sql) => (await postgres.query(sql)).rows
  const inAeroDb = (sql) => connection.unsafe(sql)
  const vary = (valid) => oneOf(below(2) ? [valid, valid.toUpperCase()] : ODD_VALUES)

  for (let round = 0; round < rounds; round++) {
    const app_metadata = { office: vary("5"), team: vary(TEAM) }
    const role = round % 3 === 1 ? "anon" : "authenticated"
    const generated = { sub: vary(TEAM), role: vary(role), aal: vary("aal2"), email: vary("true"), app_metadata }
    Object.assign(generated, { phone: vary("5"), is_anonymous: oneOf([false, ...ODD_VALUES]) })
    // An irregular `sub` or `role` would hide mistakes with the other claims.
    if (round % 3 === 2) Object.assign(generated, { sub: TEAM, role })
    const claims = round < 2 ? undefined : generated
    const account = { email: `claims${seed}-${round}@policies.example`, password: "correct horse" }
    await admin("POST", "/auth/v1/admin/users", { ...account, email_confirm: true, app_metadata })
    const token = (await admin("POST", "/auth/v1/token?grant_type=password", account)).access_token
    const tokenClaims = JSON.parse(Buffer.from(token.split(".")[1], "base64url"))

    for (const { name, condition } of tables) {
      const select = `select id from ${name}`
      const update = `update ${name} set note = '${round}' where id > 0 returning id`
      const statement = oneOf([select, update, `delete from ${name} returning id`])
      const allowed = await runAs(inPostgres, role, claims, statement)
      const seen = await runAs(inAeroDb, role, claims, statement)
      // A table that is closed to anonymous requests stays closed to `anon`, whatever its claims.
      const expected = role === "anon" && claims ? seen.filter((id) => allowed.includes(id)) : allowed
      assert.deepEqual(seen, expected, `seed ${seed}, ${condition}, ${role} ${JSON.stringify(claims)}: ${statement}`)

      const isWrite = below(2) === 0
      const response = await fetch(`${node}/rest/v1/${name}?select=id&id=gt.0`, {
        method: isWrite ? "PATCH" : "GET",
        headers: { authorization: `Bearer ${token}`, "content-type": "application/json", prefer: "return=representation" },
        body: isWrite ? JSON.stringify({ note: `${round}` }) : undefined,
      })
      const body = await response.json()
      const context = `seed ${seed}, ${condition}, REST ${JSON.stringify(tokenClaims)}: ${JSON.stringify(body)}`
      assert.ok(response.ok || DENIALS.includes(body.code), context)
      const rows = await runAs(inPostgres, "authenticated", tokenClaims, isWrite ? update : select)
      assert.deepEqual(response.ok ? listIds(body) : [], rows, context)
    }
  }
  await connection.end()
  await postgres.close()
}
