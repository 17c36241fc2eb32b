"""Reads a project's tables, functions, policies and triggers from PostgreSQL's catalog."""

import re
from dataclasses import dataclass, field
from typing import Any

import psycopg

Connection = psycopg.Connection[tuple[Any, ...]]

PLATFORM_SCHEMAS = (
    "^(pg_|_|supabase_|graphql|pgsodium|"
    "(information_schema|auth|storage|extensions|net|cron|vault|realtime|pgmq|pgbouncer)$)"
)
USERS_TABLE = "auth.users"
OBJECTS_TABLE = "storage.objects"


@dataclass(frozen=True)
class ValueType:
    """A type after resolving domains. For an array, `name` and `labels` describe the element."""

    name: str
    sql: str
    labels: tuple[str, ...]
    is_array: bool
    checks: str


@dataclass
class TableColumn:
    name: str
    type: ValueType
    modifier: int
    is_required: bool
    is_nullable: bool
    default: str
    is_generated: bool
    # The sequence that numbers this column, if it has one.
    sequence: str | None


@dataclass
class ForeignKey:
    name: str
    table: str
    columns: list[str]
    parent: str
    parent_columns: list[str]


@dataclass
class TableInfo:
    """A table or a view. `name` includes the schema."""

    oid: int
    name: str
    is_view: bool
    definition: str
    columns: dict[str, TableColumn] = field(default_factory=dict)
    primary_key: list[str] = field(default_factory=list)
    unique_keys: list[list[str]] = field(default_factory=list)
    foreign_keys: list[ForeignKey] = field(default_factory=list)
    # The definition of each check constraint and unique index, by name.
    constraints: dict[str, str] = field(default_factory=dict)


@dataclass
class FunctionInfo:
    oid: int
    name: str
    parameters: dict[str, ValueType]
    required_count: int
    is_callable: bool
    is_volatile: bool
    returns_set: bool
    returns_row: bool
    returns_void: bool
    source: str


@dataclass(eq=False)
class PolicyInfo:
    oid: int
    table: str
    name: str
    # `r`, `a`, `w`, `d` or `*`, as in `pg_policy.polcmd`.
    command: str
    is_permissive: bool
    using: str
    check: str
    # Those of `anon` and `authenticated` that are subject to it and are granted its command.
    roles: list[str]

    @property
    def source(self) -> str:
        return f"{self.using} {self.check}"

    def choose_expression(self, is_new: bool) -> str:
        """Returns the expression that decides on a new or on a stored row."""
        return (self.check if is_new else "") or self.using or "false"


@dataclass
class TriggerInfo:
    table: str
    name: str
    function_oid: int
    function: str
    # The bits of `pg_trigger.tgtype`.
    type_bits: int


@dataclass
class ProjectCatalog:
    # Referenced tables come before the tables that reference them.
    tables: dict[str, TableInfo]
    functions: list[FunctionInfo]
    policies: list[PolicyInfo]
    triggers: list[TriggerInfo]

    def collect_source(self) -> str:
        """Returns all expressions and function bodies, for mining literals."""
        parts = [policy.source for policy in self.policies]
        parts += [function.source for function in self.functions]
        parts += [table.definition for table in self.tables.values()]
        return "\n".join(parts)


def quote_name(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def quote_qualified(name: str) -> str:
    return ".".join(quote_name(part) for part in name.split(".", 1))


def strip_schema(name: str) -> str:
    return name.split(".", 1)[-1]


def find_words(text: str) -> set[str]:
    return set(re.findall(r"\w+", text.lower()))


def read_catalog(connection: Connection) -> ProjectCatalog:
    types = _read_types(connection)
    tables = _read_tables(connection, types)
    _read_constraints(connection, tables)
    known = {table.name for table in tables.values()} | {USERS_TABLE, OBJECTS_TABLE}
    policies = connection.execute(
        """select pg_policy.oid, nspname || '.' || relname, polname, polcmd::text, polpermissive,
                  coalesce(pg_get_expr(polqual, c.oid), ''),
                  coalesce(pg_get_expr(polwithcheck, c.oid), ''),
                  array(select api_role::text from unnest('{anon,authenticated}'::name[]) api_role
                        where relrowsecurity and has_schema_privilege(api_role, n.oid, 'usage')
                          and exists (select from unnest(polroles) r
                                      where r = 0 or pg_has_role(api_role, r, 'usage'))
                          and (polcmd in ('d', '*')
                               and has_table_privilege(api_role, c.oid, 'delete')
                               or has_any_column_privilege(api_role, c.oid, case polcmd
                                  when 'r' then 'select' when 'a' then 'insert'
                                  when 'w' then 'update' when '*' then 'select,insert,update' end)))
           from pg_policy join pg_class c on c.oid = polrelid
           join pg_namespace n on n.oid = relnamespace order by 2, 3"""
    )
    triggers = connection.execute(
        """select nspname || '.' || relname, tgname, tgfoid, proname, tgtype
           from pg_trigger join pg_class c on c.oid = tgrelid join pg_proc p on p.oid = tgfoid
           join pg_namespace n on n.oid = relnamespace
           where not tgisinternal and tgenabled <> 'D' order by 1, 2"""
    )
    return ProjectCatalog(
        _sort_by_dependency({table.name: table for table in tables.values()}),
        _read_functions(connection, types),
        [PolicyInfo(*row) for row in policies],
        [TriggerInfo(*row) for row in triggers if row[0] in known],
    )


def _read_types(connection: Connection) -> dict[int, ValueType]:
    rows = connection.execute(
        """select t.oid, typname, format_type(t.oid, -1), typbasetype,
                  case when typcategory = 'A' then typelem else 0 end,
                  array(select enumlabel::text from pg_enum where enumtypid = t.oid
                        order by enumsortorder),
                  (select string_agg(pg_get_constraintdef(oid), ' ') from pg_constraint
                   where contypid = t.oid)
           from pg_type t"""
    )
    by_oid = {row[0]: row[1:] for row in rows}

    def resolve(oid: int) -> ValueType:
        name, sql, base, element, labels, checks = by_oid[oid]
        if not base and not element:
            return ValueType(name, sql, tuple(labels), is_array=False, checks="")
        inner = resolve(base or element)
        is_array = inner.is_array or bool(element)
        return ValueType(inner.name, sql, inner.labels, is_array, inner.checks + (checks or ""))

    return {oid: resolve(oid) for oid in by_oid}


def _read_tables(connection: Connection, types: dict[int, ValueType]) -> dict[int, TableInfo]:
    rows = connection.execute(
        """select c.oid, nspname || '.' || relname, relkind in ('v', 'm'),
                  coalesce(pg_get_viewdef(c.oid), '')
           from pg_class c join pg_namespace n on n.oid = relnamespace
           where relkind in ('r', 'p', 'v', 'm') and not relispartition and nspname !~ %s
             and not exists (select from pg_depend where objid = c.oid and deptype = 'e')
           order by 2""",
        [PLATFORM_SCHEMAS],
    )
    tables = {row[0]: TableInfo(*row) for row in rows}
    columns = connection.execute(
        """select attrelid, attname, atttypid, atttypmod, attnotnull,
                  coalesce(pg_get_expr(adbin, adrelid), ''),
                  attgenerated <> '' or attidentity = 'a',
                  pg_get_serial_sequence(attrelid::regclass::text, attname)
           from pg_attribute left join pg_attrdef on (adrelid, adnum) = (attrelid, attnum)
           where attrelid = any(%s::oid[]) and attnum > 0 and not attisdropped order by attnum""",
        [list(tables)],
    )
    for oid, name, type_oid, modifier, not_null, default, is_generated, sequence in columns:
        if named := re.fullmatch(r"nextval\('(.+)'::regclass\)", default):
            sequence = named[1]
        is_required = not_null and not default and not sequence
        tables[oid].columns[name] = TableColumn(
            name,
            types[type_oid],
            modifier,
            is_required,
            not not_null,
            default,
            is_generated,
            sequence,
        )
    return tables


def _read_constraints(connection: Connection, tables: dict[int, TableInfo]) -> None:
    names = """array(select attname::text from unnest({}) with ordinality k(number, position)
                     join pg_attribute on (attrelid, attnum) = ({}, number) order by position)"""
    rows = connection.execute(
        f"""select conrelid, conname, contype::text, pg_get_constraintdef(k.oid),
                   {names.format("conkey", "conrelid")}, nspname || '.' || relname,
                   {names.format("confkey", "confrelid")}
            from pg_constraint k left join pg_class c on c.oid = confrelid
            left join pg_namespace n on n.oid = relnamespace
            where conrelid = any(%s::oid[]) and conparentid = 0 order by conname""",
        [list(tables)],
    )
    for oid, name, kind, definition, columns, parent, parent_columns in rows:
        table = tables[oid]
        table.constraints[name] = definition
        if kind == "p":
            table.primary_key = columns
        elif kind == "u":
            table.unique_keys.append(columns)
        elif kind == "f":
            table.foreign_keys.append(ForeignKey(name, table.name, columns, parent, parent_columns))
    indexes = connection.execute(
        """select indrelid, relname, pg_get_indexdef(indexrelid)
           from pg_index join pg_class c on c.oid = indexrelid
           where indisunique and indrelid = any(%s::oid[])""",
        [list(tables)],
    )
    for oid, name, definition in indexes:
        tables[oid].constraints.setdefault(name, definition.split(" USING ", 1)[-1])


def _read_functions(connection: Connection, types: dict[int, ValueType]) -> list[FunctionInfo]:
    rows = connection.execute(
        """select p.oid, nspname || '.' || proname, proargtypes::oid[], proargnames,
                  proargmodes::text[], pronargs - pronargdefaults, provolatile = 'v', proretset,
                  typtype = 'c' or coalesce(proargmodes::text[] && '{o,b,t}', false), typname,
                  coalesce(pg_get_function_sqlbody(p.oid), prosrc)
           from pg_proc p join pg_namespace n on n.oid = pronamespace
           join pg_type t on t.oid = prorettype
           where prokind = 'f' and nspname !~ %s
             and not exists (select from pg_depend where objid = p.oid and deptype = 'e')
           order by 2, 1""",
        [PLATFORM_SCHEMAS],
    )
    functions = []
    for oid, name, oids, names, modes, required, volatile, is_set, is_row, result, source in rows:
        inputs = [n for i, n in enumerate(names or []) if n and (not modes or modes[i] in "ibv")]
        is_callable = len(inputs) == len(oids) and not result.endswith("trigger")
        parameters = {key: types[type_oid] for key, type_oid in zip(inputs, oids, strict=False)}
        functions.append(
            FunctionInfo(
                oid,
                name,
                parameters,
                required,
                is_callable,
                volatile,
                is_set,
                is_row,
                result == "void",
                source,
            )
        )
    return functions


def _sort_by_dependency(tables: dict[str, TableInfo]) -> dict[str, TableInfo]:
    """Orders parents first. A cycle is broken at a nullable foreign key if it has one."""
    ordered: dict[str, TableInfo] = {}

    def count_missing_parents(table: TableInfo) -> tuple[bool, int, int]:
        missing = [
            key
            for key in table.foreign_keys
            if key.parent in tables and key.parent not in ordered and key.parent != table.name
        ]
        required = [key for key in missing if not table.columns[key.columns[0]].is_nullable]
        return table.is_view, len(required), len(missing)

    while waiting := [table for table in tables.values() if table.name not in ordered]:
        table = min(waiting, key=count_missing_parents)
        ordered[table.name] = table
    return ordered
