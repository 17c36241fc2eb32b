-- The rows, definitions and privileges of a PostgreSQL database, as sorted lines.
with spaces as (
  select oid, nspname from pg_namespace where nspname = 'public' or nspname like 'Back%'
), relations as (
  select oid, oid::regclass::text as name, relkind, relrowsecurity, relreplident, reloptions
  from pg_class where relnamespace in (select oid from spaces) and relname not like 'docs%'
), routines as (
  select * from pg_proc where pronamespace in (select oid from spaces)
    and oid not in (select objid from pg_depend where deptype = 'e')
), roles as (
  select unnest(array['anon', 'authenticated', 'editor']) as role
)
select line from (
  select name || query_to_xml(format('select t::text from %s t order by 1', name), true, true, '')
  from relations where relkind in ('r', 'v')
  union all select (name, relkind, relrowsecurity, relreplident, reloptions)::text from relations
  union all select (name, nextval(oid))::text from relations where relkind = 'S'
  union all select pg_get_indexdef(oid) from relations where relkind = 'i'
  union all select (name, attname, format_type(atttypid, atttypmod), attnotnull, attidentity,
    pg_get_expr(adbin, adrelid))::text
  from relations join pg_attribute on attrelid = relations.oid and attnum > 0
    left join pg_attrdef on (adrelid, adnum) = (attrelid, attnum)
  union all select conname || pg_get_constraintdef(oid) from pg_constraint
  where connamespace in (select oid from spaces) and conname not like 'docs%'
  union all select pg_get_triggerdef(oid) || tgenabled::text from pg_trigger where not tgisinternal
  union all select definition from pg_rules
  union all select pg_get_functiondef(oid) from routines
  union all select policy::text from pg_policies policy
  union all select published::text from pg_publication_tables published
  union all select (role, name, attname, privilege,
    has_column_privilege(role, oid, attname, privilege))::text
  from roles, relations join pg_attribute on attrelid = relations.oid and attnum > 0,
    unnest(array['select', 'insert', 'update']) privilege
  where relkind = 'r' or relkind = 'v' and privilege = 'select'
  union all select (role, name, has_table_privilege(role, oid, 'delete'))::text
  from roles, relations where relkind = 'r'
  union all select (role, name, has_sequence_privilege(role, oid, 'usage'))::text
  from roles, relations where relkind = 'S'
  union all select (role, proname, has_function_privilege(role, oid, 'execute'))::text
  from roles, routines
  union all select (role, nspname, has_schema_privilege(role, oid, 'usage'))::text
  from roles, spaces
  union all select (id, email, encrypted_password = crypt('pw', encrypted_password))::text
  from auth.users
) lines (line) order by line
