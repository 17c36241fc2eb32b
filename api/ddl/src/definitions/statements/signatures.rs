//! The argument types that distinguish the overloads of a function.

use crate::Routine;
use crate::definitions::tokens::TokenCursor;

/// Each spelling of a type that has several, with one of them. Longer spellings come first.
const TYPE_ALIASES: [(&str, &str); 24] = [
    ("timestamp with time zone", "timestamptz"),
    ("timestamp without time zone", "timestamp"),
    ("time with time zone", "timetz"),
    ("time without time zone", "time"),
    ("double precision", "float"),
    ("national character varying", "varchar"),
    ("national character", "bpchar"),
    ("character varying", "varchar"),
    ("char varying", "varchar"),
    ("nchar varying", "varchar"),
    ("bit varying", "varbit"),
    ("character", "bpchar"),
    ("char", "bpchar"),
    ("nchar", "bpchar"),
    ("integer", "int4"),
    ("int", "int4"),
    ("smallint", "int2"),
    ("bigint", "int8"),
    // The precision of `float` selects one of two types, so they are not told apart.
    ("real", "float"),
    ("float4", "float"),
    ("float8", "float"),
    ("decimal", "numeric"),
    ("dec", "numeric"),
    ("boolean", "bool"),
];

/// Consumes the argument list of a function, and lists the types of those that a caller passes.
pub(super) fn read_argument_types(function: &mut TokenCursor<'_>) -> Option<Vec<String>> {
    let arguments = function.parenthesized()?.into_iter();
    Some(arguments.filter(|argument| !argument.starts_with("out")).map(read_type).collect())
}

/// The type of a parameter, without its schema and modifiers.
fn read_type(mut parameter: TokenCursor<'_>) -> String {
    let mut declared = parameter.take_until(&["default", "="]);
    let (mut words, mut is_array) = (String::new(), false);
    while let Some(token) = declared.0.first() {
        if declared.parenthesized().is_some() {
            continue;
        }
        is_array |= token.is("[") || token.is("array");
        if let Some(name) = token.name().filter(|_| !is_array) {
            words.push(' ');
            words.push_str(name);
        }
        declared.0 = &declared.0[1..];
    }
    // A mode, a name and a schema can precede the type, so it is read from the end.
    let alias = TYPE_ALIASES.iter().find(|(spelling, _)| {
        words.strip_suffix(*spelling).is_some_and(|before| before.ends_with(' '))
    });
    let name = match alias {
        Some(&(_, name)) => name,
        None if words.split(' ').any(|word| word == "interval") && is_time_field(&words) => {
            "interval"
        }
        None => words.rsplit(' ').next().unwrap_or_default(),
    };
    format!("{name}{}", if is_array { "[]" } else { "" })
}

fn is_time_field(words: &str) -> bool {
    [" year", " month", " day", " hour", " minute", " second"].iter().any(|it| words.ends_with(it))
}

/// Whether two lists of types can be the same. `%TYPE` can stand for any type.
pub(super) fn can_match(one: &[String], other: &[String]) -> bool {
    one.len() == other.len()
        && one.iter().zip(other).all(|(a, b)| a == b || a.contains('%') || b.contains('%'))
}

/// Whether a statement that names a function with `types`, or without any, can mean `routine`. It
/// means every overload with as many arguments unless one of them has these types.
pub(super) fn select_overloads(
    routines: &[Routine],
    name: &str,
    types: Option<Vec<String>>,
) -> impl Fn(&Routine) -> bool + use<> {
    let is_exact = routines.iter().any(|it| it.name.1 == name && Some(&it.types) == types.as_ref());
    move |routine| {
        types.as_ref().is_none_or(|types| {
            if is_exact {
                can_match(types, &routine.types)
            } else {
                types.len() == routine.arguments
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definitions::tokens::tokenize;

    #[test]
    fn spellings_of_a_signature_have_the_same_types() {
        let read = |text| read_argument_types(&mut TokenCursor(&tokenize(text))).unwrap();
        let declared = "(who integer, in what public.post default 'a', out n int, \
                        at timestamp(3) with time zone, tags character varying(9)[3])";
        assert_eq!(read(declared), ["int4", "post", "timestamptz", "varchar[]"]);
        assert_eq!(read(r#"(int, "public"."post", timestamptz, varchar array)"#), read(declared));
    }
}
