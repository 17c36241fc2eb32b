//! Definitions of a database as statements, written by the database itself.

/// What belongs to the database and not to the server or an extension. `%1` is the object's id,
/// `%2` its schema's name, `%3` the catalog that it is in.
const OWN_OBJECT: &str = "%2 NOT IN ('pg_catalog', 'information_schema') AND %2 NOT LIKE 'pg\\_%' \
    AND NOT EXISTS (SELECT FROM pg_depend d WHERE d.objid = %1 \
        AND d.classid = 'pg_catalog.%3'::pg_catalog.regclass AND d.deptype = 'e')";

/// The session in which everything is read: names with their schemas, values in one form, and a
/// refusal instead of fewer rows where row-level security hides some.
pub(crate) const SESSION_SETTINGS: &str = "
    SET statement_timeout = 0;
    SET lock_timeout = '30s';
    SET idle_in_transaction_session_timeout = 0;
    SET search_path = '';
    SET row_security = off;
    SET datestyle = ISO;
    SET intervalstyle = postgres;
    SET timezone = 'UTC';
    SET bytea_output = hex;
    SET extra_float_digits = 1;
    SET synchronize_seqscans = off;
    BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY;";

/// Follows the locks, because a rollback to a savepoint releases the locks taken after it.
pub(crate) const SAVEPOINT: &str = "SAVEPOINT unread";

/// The readable tables that this session has not locked, and whether it can lock them (`t` or
/// `f`): `LOCK` needs a privilege on the whole table. A lock on a table covers its partitions.
const UNLOCKED_TABLES: &str = "
    SELECT format('%I.%I', n.nspname, c.relname), has_table_privilege(c.oid, 'SELECT')
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition AND OWN
        AND has_schema_privilege(n.oid, 'USAGE') AND has_any_column_privilege(c.oid, 'SELECT')
        AND c.oid NOT IN (SELECT relation FROM pg_locks
            WHERE pid = pg_backend_pid() AND locktype = 'relation')
    ORDER BY c.oid";

/// Returns a row if the database has large objects.
pub(crate) const LARGE_OBJECTS: &str = "SELECT oid FROM pg_largeobject_metadata LIMIT 1";

/// Goes on after a table that cannot be read: until then the transaction refuses everything.
pub(crate) const PASS_ERROR: &str = "ROLLBACK TO SAVEPOINT unread";

/// Queries for the definitions, in the order in which they build on each other. Each answers with
/// a place and a statement.
const DEFINITIONS: [(&str, [&str; 3]); 24] = [
    (
        "SELECT 'schema ' || n.nspname, format('CREATE SCHEMA %I', n.nspname)
         FROM pg_namespace n WHERE OWN ORDER BY n.nspname",
        ["n.oid", "n.nspname", "pg_namespace"],
    ),
    (
        "SELECT 'type ' || t.typname, format('CREATE TYPE %I.%I AS ENUM (%s)', n.nspname, t.typname,
            (SELECT string_agg(quote_literal(e.enumlabel), ', ' ORDER BY e.enumsortorder)
             FROM pg_enum e WHERE e.enumtypid = t.oid))
         FROM pg_type t JOIN pg_namespace n ON n.oid = t.typnamespace
         WHERE t.typtype = 'e' AND OWN ORDER BY n.nspname, t.typname",
        ["t.oid", "n.nspname", "pg_type"],
    ),
    (
        "SELECT 'domain ' || t.typname, format('CREATE DOMAIN %I.%I AS %s%s%s%s', n.nspname,
            t.typname, format_type(t.typbasetype, t.typtypmod),
            CASE WHEN t.typnotnull THEN ' NOT NULL' ELSE '' END, ' DEFAULT ' || t.typdefault,
            (SELECT string_agg(format(' CONSTRAINT %I %s', c.conname, pg_get_constraintdef(c.oid)), '')
             FROM pg_constraint c WHERE c.contypid = t.oid AND c.contype = 'c'))
         FROM pg_type t JOIN pg_namespace n ON n.oid = t.typnamespace
         WHERE t.typtype = 'd' AND OWN ORDER BY t.oid",
        ["t.oid", "n.nspname", "pg_type"],
    ),
    (
        "SELECT 'type ' || t.typname, format('CREATE TYPE %I.%I AS (%s)', n.nspname, t.typname,
            (SELECT string_agg(format('%I %s', a.attname, format_type(a.atttypid, a.atttypmod)),
                ', ' ORDER BY a.attnum)
             FROM pg_attribute a WHERE a.attrelid = c.oid AND NOT a.attisdropped))
         FROM pg_type t JOIN pg_class c ON c.oid = t.typrelid
         JOIN pg_namespace n ON n.oid = t.typnamespace
         WHERE c.relkind = 'c' AND OWN ORDER BY t.oid",
        ["t.oid", "n.nspname", "pg_type"],
    ),
    (
        "SELECT 'sequence ' || c.relname, format(
            'CREATE SEQUENCE %I.%I START WITH %s INCREMENT BY %s MINVALUE %s MAXVALUE %s%s',
            n.nspname, c.relname, s.seqstart, s.seqincrement, s.seqmin, s.seqmax,
            CASE WHEN s.seqcycle THEN ' CYCLE' END)
         FROM pg_sequence s JOIN pg_class c ON c.oid = s.seqrelid
         JOIN pg_namespace n ON n.oid = c.relnamespace
         WHERE OWN AND NOT EXISTS (SELECT FROM pg_depend o
            WHERE o.objid = c.oid AND o.classid = 'pg_class'::regclass AND o.deptype = 'i')
         ORDER BY 1, 2",
        ["c.oid", "n.nspname", "pg_class"],
    ),
    (
        "SELECT 'table ' || c.relname, format('CREATE TABLE %I.%I (%s)%s', n.nspname, c.relname,
            concat_ws(', ', (SELECT string_agg(format('%I %s%s%s', a.attname,
                format_type(a.atttypid, a.atttypmod),
                CASE WHEN a.attgenerated <> '' THEN format(' GENERATED ALWAYS AS (%s) STORED',
                        pg_get_expr(d.adbin, d.adrelid))
                    ELSE ' DEFAULT ' || pg_get_expr(d.adbin, d.adrelid) END,
                CASE WHEN a.attnotnull THEN ' NOT NULL' ELSE '' END), ', ' ORDER BY a.attnum)
             FROM pg_attribute a
             LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
             WHERE a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped),
            (SELECT string_agg(format('CONSTRAINT %I %s', k.conname, pg_get_constraintdef(k.oid)), ', ')
             FROM pg_constraint k WHERE k.conrelid = c.oid AND k.contype = 'c'
                AND k.convalidated)),
            ' INHERITS (' || (SELECT string_agg(i.inhparent::regclass::text, ', ' ORDER BY i.inhseqno)
             FROM pg_inherits i WHERE i.inhrelid = c.oid) || ')')
         FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
         WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition AND OWN
         ORDER BY n.nspname, c.relname",
        ["c.oid", "n.nspname", "pg_class"],
    ),
    (
        "SELECT 'table ' || c.relname, format(
            'ALTER TABLE %I.%I ALTER COLUMN %I ADD GENERATED %s AS IDENTITY \
                (SEQUENCE NAME %s START WITH %s INCREMENT BY %s MINVALUE %s)',
            n.nspname, c.relname, a.attname,
            CASE a.attidentity WHEN 'a' THEN 'ALWAYS' ELSE 'BY DEFAULT' END,
            s.seqrelid::regclass, s.seqstart, s.seqincrement, s.seqmin)
         FROM pg_attribute a JOIN pg_class c ON c.oid = a.attrelid
         JOIN pg_namespace n ON n.oid = c.relnamespace
         JOIN pg_depend o ON o.refobjid = c.oid AND o.refobjsubid = a.attnum AND o.deptype = 'i'
            AND o.classid = 'pg_class'::regclass AND o.refclassid = 'pg_class'::regclass
         JOIN pg_sequence s ON s.seqrelid = o.objid
         WHERE a.attidentity <> '' AND NOT a.attisdropped AND NOT c.relispartition AND OWN
         ORDER BY n.nspname, c.relname",
        ["c.oid", "n.nspname", "pg_class"],
    ),
    (
        "SELECT 'sequence ' || c.relname, format('ALTER SEQUENCE %s owned BY %s.%I',
            c.oid::regclass, a.attrelid::regclass, a.attname)
         FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
         JOIN pg_depend o ON o.objid = c.oid AND o.classid = 'pg_class'::regclass
            AND o.refclassid = 'pg_class'::regclass AND o.deptype = 'a'
         JOIN pg_attribute a ON a.attrelid = o.refobjid AND a.attnum = o.refobjsubid
         WHERE c.relkind = 'S' AND OWN ORDER BY 1, 2",
        ["c.oid", "n.nspname", "pg_class"],
    ),
    (
        "SELECT 'function ' || p.proname, pg_get_functiondef(p.oid)
         FROM pg_proc p JOIN pg_namespace n ON n.oid = p.pronamespace
         WHERE p.prokind IN ('f', 'p') AND OWN ORDER BY n.nspname, p.proname, p.oid",
        ["p.oid", "n.nspname", "pg_proc"],
    ),
    (
        "SELECT 'sequence ' || c.relname,
            format('SELECT setval(%L, %s)', c.oid::regclass, v.last_value)
         FROM pg_sequences v JOIN pg_namespace n ON n.nspname = v.schemaname
         JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = v.sequencename
         WHERE v.last_value IS NOT NULL AND OWN ORDER BY 1, 2",
        ["c.oid", "n.nspname", "pg_class"],
    ),
    (
        "SELECT 'function ' || p.proname, format('ALTER FUNCTION %I.%I(%s) owner TO %I',
            n.nspname, p.proname, oidvectortypes(p.proargtypes), r.rolname)
         FROM pg_proc p JOIN pg_namespace n ON n.oid = p.pronamespace
         JOIN pg_roles r ON r.oid = p.proowner
         WHERE p.prosecdef AND NOT r.rolsuper AND NOT r.rolbypassrls AND OWN ORDER BY 1, 2",
        ["p.oid", "n.nspname", "pg_proc"],
    ),
    (
        "SELECT 'constraint ' || k.conname, format('ALTER TABLE ONLY %I.%I ADD CONSTRAINT %I %s',
            n.nspname, c.relname, k.conname, pg_get_constraintdef(k.oid))
         FROM pg_constraint k JOIN pg_class c ON c.oid = k.conrelid
         JOIN pg_namespace n ON n.oid = c.relnamespace
         WHERE (k.contype IN ('p', 'u', 'f', 'x') OR (k.contype = 'c' AND NOT k.convalidated))
            AND NOT c.relispartition AND OWN
         ORDER BY array_position(ARRAY['p', 'u', 'x', 'f'], k.contype::text), n.nspname, c.relname,
            k.conname",
        ["c.oid", "n.nspname", "pg_class"],
    ),
    (
        "SELECT 'view ' || c.relname, format('CREATE %s %I.%I%s AS %s',
            CASE c.relkind WHEN 'v' THEN 'VIEW' ELSE 'MATERIALIZED VIEW' END, n.nspname, c.relname,
            ' WITH (' || array_to_string(c.reloptions, ', ') || ')',
            rtrim(pg_get_viewdef(c.oid), ';'))
         FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
         WHERE c.relkind IN ('v', 'm') AND OWN ORDER BY c.oid",
        ["c.oid", "n.nspname", "pg_class"],
    ),
    (
        "SELECT 'view ' || c.relname, format('ALTER VIEW %I.%I owner TO %I', n.nspname, c.relname,
            r.rolname)
         FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
         JOIN pg_roles r ON r.oid = c.relowner
         WHERE c.relkind = 'v' AND NOT r.rolsuper AND NOT r.rolbypassrls AND OWN ORDER BY 1, 2",
        ["c.oid", "n.nspname", "pg_class"],
    ),
    (
        "SELECT 'index ' || i.relname, pg_get_indexdef(i.oid)
         FROM pg_index x JOIN pg_class i ON i.oid = x.indexrelid JOIN pg_class c ON c.oid = x.indrelid
         JOIN pg_namespace n ON n.oid = c.relnamespace
         WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition AND OWN
            AND NOT EXISTS (SELECT FROM pg_constraint k
                WHERE k.conindid = i.oid AND k.contype IN ('p', 'u', 'x'))
         ORDER BY n.nspname, i.relname",
        ["c.oid", "n.nspname", "pg_class"],
    ),
    (
        "SELECT 'trigger ' || g.tgname, pg_get_triggerdef(g.oid)
         FROM pg_trigger g JOIN pg_class c ON c.oid = g.tgrelid
         JOIN pg_namespace n ON n.oid = c.relnamespace
         WHERE NOT g.tgisinternal AND NOT c.relispartition AND OWN
         ORDER BY n.nspname, c.relname, g.tgname",
        ["c.oid", "n.nspname", "pg_class"],
    ),
    (
        "SELECT 'table ' || c.relname, format('ALTER TABLE %I.%I ENABLE ROW LEVEL SECURITY',
            n.nspname, c.relname)
         FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
         WHERE c.relrowsecurity AND NOT c.relispartition AND OWN ORDER BY n.nspname, c.relname",
        ["c.oid", "n.nspname", "pg_class"],
    ),
    (
        "SELECT 'table ' || c.relname, format('GRANT %s ON %s %I.%I TO %s',
            string_agg(a.privilege_type, ', ' ORDER BY a.privilege_type),
            CASE c.relkind WHEN 'S' THEN 'SEQUENCE' ELSE 'TABLE' END, n.nspname, c.relname,
            CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(a.grantee)) END)
         FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
         CROSS JOIN aclexplode(c.relacl) a
         WHERE c.relkind IN ('r', 'p', 'v', 'S') AND NOT c.relispartition
            AND a.grantee <> c.relowner
            AND a.privilege_type IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE', 'USAGE') AND OWN
         GROUP BY n.nspname, c.relname, c.relkind, a.grantee
         ORDER BY n.nspname, c.relname, a.grantee",
        ["c.oid", "n.nspname", "pg_class"],
    ),
    (
        "SELECT 'table ' || c.relname, format('GRANT %s (%I) ON TABLE %I.%I TO %s',
            a.privilege_type, t.attname, n.nspname, c.relname,
            CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(a.grantee)) END)
         FROM pg_attribute t JOIN pg_class c ON c.oid = t.attrelid
         JOIN pg_namespace n ON n.oid = c.relnamespace CROSS JOIN aclexplode(t.attacl) a
         WHERE c.relkind IN ('r', 'p') AND NOT t.attisdropped AND OWN ORDER BY 1, 2",
        ["c.oid", "n.nspname", "pg_class"],
    ),
    (
        "SELECT 'function ' || p.proname, format(s.statement,
            format('%I.%I(%s)', n.nspname, p.proname, oidvectortypes(p.proargtypes)), s.grantee)
         FROM pg_proc p JOIN pg_namespace n ON n.oid = p.pronamespace
         CROSS JOIN LATERAL (SELECT 0, 'REVOKE ALL ON FUNCTION %s FROM %s', 'PUBLIC'
            UNION ALL SELECT 1, 'GRANT EXECUTE ON FUNCTION %s TO %s',
                CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(a.grantee)) END
            FROM aclexplode(p.proacl) a) s (step, statement, grantee)
         WHERE p.prokind = 'f' AND p.proacl IS NOT NULL AND OWN ORDER BY p.oid, s.step, s.grantee",
        ["p.oid", "n.nspname", "pg_proc"],
    ),
    (
        "SELECT 'schema ' || n.nspname, format('REVOKE USAGE ON SCHEMA %I FROM PUBLIC', n.nspname)
         FROM pg_namespace n WHERE OWN ORDER BY n.nspname",
        ["n.oid", "n.nspname", "pg_namespace"],
    ),
    (
        "SELECT 'schema ' || n.nspname, format('GRANT USAGE ON SCHEMA %I TO %s', n.nspname,
            CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(a.grantee)) END)
         FROM pg_namespace n CROSS JOIN aclexplode(n.nspacl) a
         WHERE a.privilege_type = 'USAGE' AND OWN ORDER BY 1, 2",
        ["n.oid", "n.nspname", "pg_namespace"],
    ),
    (
        "SELECT 'rule ' || r.rulename, rtrim(pg_get_ruledef(r.oid), ';')
         FROM pg_rewrite r JOIN pg_class c ON c.oid = r.ev_class
         JOIN pg_namespace n ON n.oid = c.relnamespace
         WHERE c.relkind IN ('r', 'p') AND r.ev_enabled IN ('O', 'A') AND OWN ORDER BY 1, 2",
        ["c.oid", "n.nspname", "pg_class"],
    ),
    (
        "SELECT 'trigger ' || g.tgname, format('ALTER TABLE %I.%I DISABLE TRIGGER %I', n.nspname,
            c.relname, g.tgname)
         FROM pg_trigger g JOIN pg_class c ON c.oid = g.tgrelid
         JOIN pg_namespace n ON n.oid = c.relnamespace
         WHERE NOT g.tgisinternal AND g.tgenabled IN ('D', 'R') AND OWN ORDER BY 1, 2",
        ["c.oid", "n.nspname", "pg_class"],
    ),
];

/// The extension whose jobs run without the app, so that nothing else reveals it.
const SCHEDULER: &str = "
    SELECT 'extension pg_cron', 'CREATE EXTENSION pg_cron' FROM pg_extension
    WHERE extname = 'pg_cron'";

/// The comments, except those on the objects of extensions and of the server, whose OIDs are
/// below 16384.
const COMMENTS: &str = "
    SELECT 'comment', format('COMMENT ON %s IS %L', CASE
        WHEN d.objsubid > 0 THEN 'column ' || o.identity
        WHEN o.type = 'table constraint' THEN 'constraint ' || o.identity
        WHEN o.type = 'domain constraint' THEN (
            SELECT format('constraint %I on domain %s', conname, contypid::regtype)
            FROM pg_constraint WHERE oid = d.objoid)
        ELSE o.type || ' ' || o.identity END, d.description)
    FROM pg_description d CROSS JOIN pg_identify_object(d.classoid, d.objoid, d.objsubid) o
    WHERE (d.objoid >= 16384 OR d.objoid = to_regnamespace('public'))
        AND NOT EXISTS (SELECT FROM pg_depend e
            WHERE e.classid = d.classoid AND e.objid = d.objoid AND e.deptype = 'e')
    ORDER BY 2";

/// The privileges that new objects get. An entry without a schema replaces PostgreSQL's default.
const DEFAULT_PRIVILEGES: &str = "
    SELECT 'default privileges', 'ALTER DEFAULT PRIVILEGES' || s.statement
    FROM pg_default_acl d LEFT JOIN pg_namespace n ON n.oid = d.defaclnamespace
    CROSS JOIN LATERAL (SELECT 0, ' REVOKE ALL ON FUNCTIONS FROM PUBLIC'
        WHERE n.oid IS NULL AND d.defaclobjtype = 'f'
        UNION ALL SELECT 1, format('%s GRANT %s ON %s TO %s', ' IN SCHEMA ' || quote_ident(n.nspname),
            a.privilege_type,
            CASE d.defaclobjtype WHEN 'r' THEN 'TABLES' WHEN 'S' THEN 'SEQUENCES' ELSE 'FUNCTIONS' END,
            CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(a.grantee)) END)
        FROM aclexplode(d.defaclacl) a WHERE a.grantee <> d.defaclrole) s (step, statement)
    WHERE d.defaclobjtype IN ('r', 'f', 'S') AND pg_get_userbyid(d.defaclrole) = 'postgres'
    ORDER BY s.step, 2";

/// Role memberships, the members of `authenticated` that do not inherit, and a revoked `anon`.
const MEMBERSHIPS: &str = "
    SELECT 'role ' || pg_get_userbyid(member),
        format('GRANT %I TO %I', pg_get_userbyid(roleid), pg_get_userbyid(member))
    FROM pg_auth_members
    UNION SELECT 'role ' || rolname, format('ALTER ROLE %I NOINHERIT', rolname)
    FROM pg_auth_members m JOIN pg_roles r ON r.oid = m.member
    WHERE pg_get_userbyid(m.roleid) = 'authenticated' AND NOT pg_has_role(r.oid, m.roleid, 'USAGE')
    UNION SELECT 'role authenticator', format('REVOKE %I FROM authenticator', r.rolname)
    FROM pg_roles r JOIN pg_roles a ON a.rolname = 'authenticator'
    WHERE r.rolname = 'anon' AND NOT pg_has_role(a.oid, r.oid, 'MEMBER')
        AND EXISTS (SELECT FROM pg_auth_members WHERE member = a.oid)
    ORDER BY 1, 2";

/// What realtime publishes, except tables with a column list or a row filter. Servers before
/// version 15 lack the columns for those, so they are read as JSON.
const PUBLICATION: &str = "
    SELECT 'table ' || c.relname, format(s.statement, c.oid::regclass)
    FROM pg_publication p JOIN pg_publication_tables t USING (pubname)
    JOIN pg_class c ON c.relname = t.tablename AND c.relnamespace = to_regnamespace('public')
    LEFT JOIN pg_publication_rel r ON r.prpubid = p.oid AND r.prrelid = c.oid
    CROSS JOIN LATERAL (SELECT 'ALTER PUBLICATION supabase_realtime ADD TABLE %s'
        UNION ALL SELECT 'ALTER TABLE %s REPLICA IDENTITY FULL' WHERE c.relreplident = 'f'
    ) s (statement)
    WHERE pubname = 'supabase_realtime' AND t.schemaname = 'public' AND NOT c.relispartition
        AND coalesce(to_jsonb(r) ->> 'prattrs', to_jsonb(r) ->> 'prqual') IS NULL
    UNION ALL SELECT 'publication', format('ALTER PUBLICATION %I SET (publish = %L)', pubname,
        concat_ws(', ', CASE WHEN pubinsert THEN 'insert' END,
            CASE WHEN pubupdate THEN 'update' END, CASE WHEN pubdelete THEN 'delete' END))
    FROM pg_publication
    WHERE pubname = 'supabase_realtime' AND NOT (pubinsert AND pubupdate AND pubdelete)
    ORDER BY 1, 2";

/// The settings of PostgREST that restrict access. Those for this database come last, and win.
const API_SETTINGS: &str = "
    SELECT 'setting ' || split_part(setting, '=', 1), format('ALTER ROLE authenticator SET %s = %L',
        split_part(setting, '=', 1), split_part(setting, '=', 2))
    FROM pg_db_role_setting s CROSS JOIN unnest(s.setconfig) setting
    WHERE split_part(setting, '=', 1) IN ('pgrst.db_schemas', 'pgrst.db_pre_request',
            'pgrst.db_max_rows', 'pgrst.db_aggregates_enabled')
        AND s.setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
    ORDER BY s.setdatabase, 2";

/// The custom settings of this database and of roles, for the report. Their values are often
/// secrets, so they stay on the server.
const CUSTOM_SETTINGS: &str = "
    SELECT 'pg_db_role_setting', format('ALTER %s SET %I TO %L',
        CASE WHEN s.setrole <> 0 THEN format('ROLE %I', pg_get_userbyid(s.setrole))
            WHEN s.setdatabase = 0 THEN 'ROLE ALL'
            ELSE format('DATABASE %I', current_database()) END,
        split_part(setting, '=', 1), '')
    FROM pg_db_role_setting s CROSS JOIN unnest(s.setconfig) setting
    WHERE split_part(setting, '=', 1) LIKE '%.%' AND setting NOT ILIKE 'pgrst.%'
        AND s.setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
    ORDER BY 2";

/// The policies. Their expressions are as `pg_dump` writes them.
const POLICIES: &str = "
    SELECT 'policy ' || policyname, format('CREATE POLICY %I ON %I.%I%s%s TO %s%s%s', policyname,
        schemaname, tablename, CASE permissive WHEN 'RESTRICTIVE' THEN ' AS RESTRICTIVE' ELSE '' END,
        ' FOR ' || cmd, (SELECT string_agg(CASE r WHEN 'public' THEN 'PUBLIC' ELSE quote_ident(r) END,
            ', ') FROM unnest(roles) r),
        ' USING (' || qual || ')', ' WITH CHECK (' || with_check || ')')
    FROM pg_policies ORDER BY schemaname, tablename, policyname";

/// The tables with rows, the names of their columns, and the `COPY` that sends them. What a view
/// of the whole has is not asked again of its partitions. `cron.job` belongs to an extension, but
/// has the app's jobs.
pub(crate) const TABLES: &str = "
    SELECT n.nspname, c.relname, to_json(array_agg(a.attname ORDER BY a.attnum))::text,
        format('COPY (SELECT %s FROM %s%I.%I) TO STDOUT',
            string_agg(quote_ident(a.attname), ', ' ORDER BY a.attnum),
            CASE c.relkind WHEN 'r' THEN 'ONLY ' ELSE '' END, n.nspname, c.relname)
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
    WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition
        AND ((OWN) OR (n.nspname = 'cron' AND c.relname = 'job'))
    GROUP BY n.nspname, c.relname, c.relkind, c.oid ORDER BY n.nspname, c.relname";

/// All queries for definitions.
pub(crate) fn definition_queries() -> Vec<String> {
    let queries = DEFINITIONS.iter().map(|(query, parts)| own(query, *parts));
    let global = [
        POLICIES,
        DEFAULT_PRIVILEGES,
        MEMBERSHIPS,
        PUBLICATION,
        API_SETTINGS,
        CUSTOM_SETTINGS,
        SCHEDULER,
        COMMENTS,
    ];
    queries.chain(global.map(str::to_owned)).collect()
}

/// The query for the tables with rows.
pub(crate) fn table_query() -> String {
    own(TABLES, ["c.oid", "n.nspname", "pg_class"])
}

/// The query for the tables that are not locked yet.
pub(crate) fn unlocked_table_query() -> String {
    own(UNLOCKED_TABLES, ["c.oid", "n.nspname", "pg_class"])
}

fn own(query: &str, [id, schema, catalog]: [&str; 3]) -> String {
    let condition = OWN_OBJECT.replace("%1", id).replace("%2", schema).replace("%3", catalog);
    query.replace("OWN", &condition)
}
