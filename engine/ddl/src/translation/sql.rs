//! Helpers for the syntax trees of `sqlparser`: they normalize names and types as PostgreSQL does,
//! and take expressions apart.

use aerodb_sql::{FullName, MeteredDialect};
use sqlparser::ast::{
    ArrayElemTypeDef, BinaryOperator, DataType, Expr, Function, FunctionArg, FunctionArgExpr,
    FunctionArguments, Ident, ObjectName, Value,
};
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;
use sqlparser::tokenizer::{Token, Tokenizer};

/// The maximum length of an expression that is parsed.
const EXPRESSION_BYTES_MAX: usize = 16 << 10;

/// The types that have fractions of a second: the name that PostgreSQL prints, and the one that is
/// stored with a precision, as in `timetz(3)`.
pub(crate) const TIME_TYPES: [(&str, &str); 5] = [
    ("interval", "interval"),
    ("time with time zone", "timetz"),
    ("time without time zone", "time"),
    ("timestamp with time zone", "timestamptz"),
    ("timestamp without time zone", "timestamp"),
];

/// The name of an identifier, in lowercase unless it is quoted.
pub fn name_of(ident: &Ident) -> String {
    if ident.quote_style.is_some() { ident.value.clone() } else { ident.value.to_lowercase() }
}

/// The parts of a name, such as `["auth", "uid"]`.
pub fn parts_of(name: &ObjectName) -> Vec<String> {
    name.0.iter().filter_map(|part| part.as_ident()).map(name_of).collect()
}

/// The schema and the name of a table or type; `public` where no schema is named.
pub fn table_name(name: &ObjectName) -> FullName {
    let mut parts = parts_of(name);
    let last = parts.pop().unwrap_or_default();
    FullName::new(parts.pop().unwrap_or_else(|| "public".to_owned()), last)
}

/// A type as PostgreSQL prints it.
pub fn type_text(data_type: &DataType) -> String {
    match data_type {
        DataType::Array(
            ArrayElemTypeDef::SquareBracket(element, _) | ArrayElemTypeDef::AngleBracket(element),
        ) => format!("{}[]", type_text(element)),
        DataType::Custom(name, modifiers) => {
            // A type of the app can have the name of a built-in one: `public.line`.
            let is_qualified = name.0.len() > 1;
            let FullName { schema, name } = table_name(name);
            let modifiers = modifiers.iter().map(ToString::to_string).collect::<Vec<_>>();
            let modifiers = if modifiers.is_empty() {
                String::new()
            } else {
                format!("({})", modifiers.join(","))
            };
            match schema.as_str() {
                "pg_catalog" => normal_type(&format!("{name}{modifiers}")),
                "public" if name == "citext" || (!is_qualified && is_builtin(&name)) => {
                    normal_type(&format!("{name}{modifiers}"))
                }
                _ => format!("{schema}.{name}{modifiers}"),
            }
        }
        other => normal_type(&other.to_string().to_lowercase()),
    }
}

/// Whether `name` is a built-in type even in quotes, as `pg_dump --quote-all-identifiers` writes
/// it. `char` is not listed, because `"char"` is a different type.
fn is_builtin(name: &str) -> bool {
    const NAMES: [&str; 60] = [
        "bigserial",
        "bit",
        "bool",
        "box",
        "bpchar",
        "bytea",
        "cidr",
        "circle",
        "date",
        "datemultirange",
        "daterange",
        "float4",
        "float8",
        "inet",
        "int2",
        "int4",
        "int4multirange",
        "int4range",
        "int8",
        "int8multirange",
        "int8range",
        "interval",
        "json",
        "jsonb",
        "jsonpath",
        "line",
        "lseg",
        "macaddr",
        "macaddr8",
        "money",
        "name",
        "numeric",
        "nummultirange",
        "numrange",
        "oid",
        "path",
        "point",
        "polygon",
        "regclass",
        "serial",
        "serial2",
        "serial4",
        "serial8",
        "smallserial",
        "text",
        "time",
        "timestamp",
        "timestamptz",
        "timetz",
        "trigger",
        "tsmultirange",
        "tsquery",
        "tsrange",
        "tstzmultirange",
        "tstzrange",
        "tsvector",
        "uuid",
        "varbit",
        "varchar",
        "xml",
    ];
    NAMES.contains(&name)
}

/// The name that PostgreSQL prints for a type, whichever of its names is used.
fn normal_type(text: &str) -> String {
    let (base, modifiers, rest) = match (text.find('('), text.find(')')) {
        (Some(begin), Some(end)) if begin < end => {
            (text[..begin].trim_end(), &text[begin..=end], text[end + 1..].trim())
        }
        _ => (text, "", ""),
    };
    let base = if rest.is_empty() { base.to_owned() } else { format!("{base} {rest}") };
    let name = match base.as_str() {
        "int" | "int4" => "integer",
        "int8" => "bigint",
        "int2" => "smallint",
        "serial4" => "serial",
        "serial8" => "bigserial",
        "serial2" => "smallserial",
        "float8" | "double" | "float" => "double precision",
        "float4" => "real",
        "decimal" | "dec" => "numeric",
        "bool" => "boolean",
        "varbit" => "bit varying",
        "varchar" | "char varying" | "nvarchar" => "character varying",
        // Without a length, `character` means `character(1)`, but `bpchar` has no limit.
        "bpchar" if modifiers.is_empty() => "bpchar",
        "char" | "bpchar" => "character",
        "timestamptz" => "timestamp with time zone",
        "timestamp" => "timestamp without time zone",
        "timetz" => "time with time zone",
        "time" => "time without time zone",
        // The precision of time types is dropped.
        other if other.starts_with("time") => other,
        _ => return format!("{base}{}", modifiers.replace(' ', "")),
    };
    let is_time = name.starts_with("time");
    if is_time || modifiers.is_empty() {
        return name.to_owned();
    }
    format!("{name}{}", modifiers.replace(' ', ""))
}

/// Parses an expression. The error is a message for the user.
pub fn parse_expression(text: &str) -> Result<Expr, String> {
    if text.len() > EXPRESSION_BYTES_MAX {
        return Err(format!("the expression exceeds {EXPRESSION_BYTES_MAX} bytes"));
    }
    let dialect = MeteredDialect::default();
    let mut parser = Parser::new(&dialect).try_with_sql(text).map_err(|error| error.to_string())?;
    let expression = parser.parse_expr().map_err(|error| error.to_string())?;
    match parser.peek_token().token {
        Token::EOF => Ok(expression),
        other => Err(format!("unexpected `{other}` after the expression")),
    }
}

/// Whether a condition is the constant `true`.
pub(crate) fn is_literal_true(condition: &str) -> bool {
    let Ok(expression) = parse_expression(condition) else { return false };
    matches!(bare(&expression), Expr::Value(literal) if literal.value == Value::Boolean(true))
}

/// An expression without parentheses around it.
pub fn bare(mut expression: &Expr) -> &Expr {
    while let Expr::Nested(inner) = expression {
        expression = inner;
    }
    expression
}

/// An expression without parentheses and casts around it.
pub fn uncast(expression: &Expr) -> &Expr {
    match bare(expression) {
        Expr::Cast { expr, .. } => uncast(expr),
        other => other,
    }
}

/// Formats an expression for messages: without unnecessary quotes, and with types in lowercase.
pub fn readable(sql: &str) -> String {
    let tokens = Tokenizer::new(&PostgreSqlDialect {}, sql).with_unescape(false).tokenize();
    let Ok(tokens) = tokens else { return sql.to_owned() };
    let is_lowercase =
        |name: &str| name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'));
    let mut shown = String::with_capacity(sql.len());
    let mut is_type = false;
    for token in tokens {
        match &token {
            Token::Word(word) if word.quote_style.is_some() && is_lowercase(&word.value) => {
                shown.push_str(&word.value);
            }
            Token::Word(word) if word.quote_style.is_none() && is_type => {
                shown.push_str(&word.value.to_lowercase());
            }
            other => shown.push_str(&other.to_string()),
        }
        is_type = token == Token::DoubleColon;
    }
    shown
}

/// The text of a literal.
pub fn text_of(value: &Value) -> Option<&str> {
    match value {
        Value::SingleQuotedString(text)
        | Value::EscapedStringLiteral(text)
        | Value::UnicodeStringLiteral(text) => Some(text),
        Value::DollarQuotedString(text) => Some(&text.value),
        _ => None,
    }
}

/// The operands of a chain such as `a AND b AND c`. It uses no recursion, as chains can be long.
pub fn chain<'e>(expression: &'e Expr, operator: &BinaryOperator) -> Vec<&'e Expr> {
    let mut parts = Vec::new();
    let mut rest = bare(expression);
    while let Expr::BinaryOp { left, op, right } = rest {
        if op != operator {
            break;
        }
        parts.push(&**right);
        rest = bare(left);
    }
    parts.push(rest);
    parts.reverse();
    parts
}

/// The arguments of a call, or `None` if one is named or is a wildcard.
pub fn arguments(function: &Function) -> Option<Vec<&Expr>> {
    let FunctionArguments::List(list) = &function.args else { return Some(Vec::new()) };
    let value = |argument| match argument {
        &FunctionArg::Unnamed(FunctionArgExpr::Expr(ref value)) => Some(value),
        _ => None,
    };
    list.args.iter().map(value).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_have_the_names_that_postgresql_prints() {
        for (written, printed) in [
            ("int", "integer"),
            ("INT8", "bigint"),
            ("bigserial", "bigserial"),
            ("bpchar", "bpchar"),
            ("bpchar(3)", "character(3)"),
            ("varchar(80)", "character varying(80)"),
            ("timestamptz(3)", "timestamp with time zone"),
            ("timestamp(6) without time zone", "timestamp without time zone"),
            ("numeric(10, 2)[]", "numeric(10,2)[]"),
            ("text[][]", "text[][]"),
            ("mood", "public.mood"),
            ("extensions.vector(384)", "extensions.vector(384)"),
            ("\"Mood\"", "public.Mood"),
            ("double precision", "double precision"),
            ("\"jsonb\"", "jsonb"),
            ("\"text\"[]", "text[]"),
            ("\"int4\"", "integer"),
            ("\"varchar\"(80)", "character varying(80)"),
            ("\"pg_catalog\".\"timestamptz\"", "timestamp with time zone"),
            ("\"public\".\"line\"", "public.line"),
            ("\"Date\"", "public.Date"),
        ] {
            let mut parser = Parser::new(&PostgreSqlDialect {}).try_with_sql(written).unwrap();
            assert_eq!(type_text(&parser.parse_data_type().unwrap()), printed, "{written}");
        }
    }

    #[test]
    fn notes_show_names_without_needless_quotes() {
        for (written, shown) in [
            (r#"("auth"."uid"() = "user_id")"#, "(auth.uid() = user_id)"),
            (r#""Name" = 'it''s "x"'::"text""#, r#""Name" = 'it''s "x"'::text"#),
            ("a = 'b'::TEXT", "a = 'b'::text"),
            ("not 'closed", "not 'closed"),
        ] {
            assert_eq!(readable(written), shown);
        }
    }
}
