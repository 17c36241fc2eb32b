//! The binary formats of `tsvector` and `tsquery`. They are read by converting them to literals.
//!
//! A `tsvector` is a list of lexemes, whose 16-bit entries each combine a weight and a position.
//! A `tsquery` is a tree in prefix order, right operand first: `a & b` is sent as `&`, `b`, `a`.

use aerodb_search::text::{Connective, QueryItem, TextQuery, TextVector};

use super::reader::{ByteReader, report_invalid_format};
use crate::base::SqlResult;
use crate::base::limits::check_value_depth;
use crate::value::text_query::DEFAULT_LANGUAGE;

/// The weights, in the order in which the formats number them.
const WEIGHTS: [char; 4] = ['D', 'C', 'B', 'A'];
/// The low bits of an entry, below its weight.
const POSITION_BITS: u32 = 14;

// The first byte of a `tsquery` item.
const OPERAND: u8 = 1;
const OPERATOR: u8 = 2;

// The second byte of an operator.
const NOT: u8 = 1;
const AND: u8 = 2;
const OR: u8 = 3;
const FOLLOWED_BY: u8 = 4;

pub(super) fn write_text_vector(stored: &str, output: &mut Vec<u8>) {
    let vector = TextVector::read_stored(DEFAULT_LANGUAGE, stored);
    output.extend((vector.entries().count() as u32).to_be_bytes());
    for (lexeme, positions) in vector.entries() {
        output.extend(lexeme.bytes().chain([0]));
        output.extend((positions.len() as u16).to_be_bytes());
        for (position, weight) in positions {
            // `TextVector` numbers the weights from A, and the format from D.
            let weight = (WEIGHTS.len() - 1 - weight) as u16;
            output.extend(((weight << POSITION_BITS) | *position as u16).to_be_bytes());
        }
    }
}

pub(super) fn write_text_query(query: &TextQuery, output: &mut Vec<u8>) {
    let items = query.list_items();
    output.extend((items.len() as u32).to_be_bytes());
    for item in items {
        match item {
            QueryItem::Lexeme { text, is_prefix, weights } => {
                // The format numbers the four weight bits from D, and `weights` from A.
                output.extend([OPERAND, weights.reverse_bits() >> 4, u8::from(is_prefix)]);
                output.extend(text.bytes().chain([0]));
            }
            QueryItem::Not => output.extend([OPERATOR, NOT]),
            QueryItem::Pair(Connective::And) => output.extend([OPERATOR, AND]),
            QueryItem::Pair(Connective::Or) => output.extend([OPERATOR, OR]),
            QueryItem::Pair(Connective::FollowedBy(distance)) => {
                output.extend([OPERATOR, FOLLOWED_BY]);
                output.extend((distance as u16).to_be_bytes());
            }
        }
    }
}

fn read_lexeme(reader: &mut ByteReader<'_>) -> SqlResult<String> {
    Ok(format!("'{}'", reader.read_string()?.replace('\\', "\\\\").replace('\'', "''")))
}

pub(super) fn read_text_vector(reader: &mut ByteReader<'_>) -> SqlResult<String> {
    let mut literal = String::new();
    for _ in 0..reader.read_u32()? {
        literal.push_str(&read_lexeme(reader)?);
        for index in 0..reader.read_u16()? {
            let entry = reader.read_u16()?;
            literal.push(if index == 0 { ':' } else { ',' });
            literal.push_str(&(entry % (1_u16 << POSITION_BITS)).to_string());
            literal.push(WEIGHTS[usize::from(entry >> POSITION_BITS)]);
        }
        literal.push(' ');
    }
    Ok(literal)
}

pub(super) fn read_text_query(reader: &mut ByteReader<'_>) -> SqlResult<String> {
    let item_count = reader.read_u32()?;
    if item_count == 0 { Ok(String::new()) } else { read_query_item(reader, 0) }
}

fn read_query_item(reader: &mut ByteReader<'_>, depth: usize) -> SqlResult<String> {
    check_value_depth(depth)?;
    let operator = match reader.read_array::<2>()? {
        [OPERAND, weights] => {
            let is_prefix = reader.read_u8()? != 0;
            let mut flags = String::from(if is_prefix { "*" } else { "" });
            let accepted = (0..WEIGHTS.len()).filter(|bit| (weights >> *bit) & 1 == 1);
            flags.extend(accepted.map(|bit| WEIGHTS[bit]));
            let separator = if flags.is_empty() { "" } else { ":" };
            return Ok(format!("{}{separator}{flags}", read_lexeme(reader)?));
        }
        [OPERATOR, NOT] => return Ok(format!("!{}", read_query_item(reader, depth + 1)?)),
        [OPERATOR, AND] => "&".to_owned(),
        [OPERATOR, OR] => "|".to_owned(),
        [OPERATOR, FOLLOWED_BY] => format!("<{}>", reader.read_u16()?),
        _ => return Err(report_invalid_format()),
    };
    let right = read_query_item(reader, depth + 1)?;
    let left = read_query_item(reader, depth + 1)?;
    Ok(format!("({left} {operator} {right})"))
}
