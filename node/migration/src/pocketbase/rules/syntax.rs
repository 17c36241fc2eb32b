//! The language of rules: comparisons, joined by `&&`, which binds stronger, and `||`.

/// A rule, or a part of one.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum RuleExpression {
    /// All of these hold.
    All(Vec<RuleExpression>),
    /// One of these holds.
    Any(Vec<RuleExpression>),
    Test(RuleTest),
}

/// A comparison.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct RuleTest {
    pub(super) left: RuleOperand,
    pub(super) sign: RuleSign,
    /// It is written with `?`: one of several values is enough.
    pub(super) any: bool,
    pub(super) right: RuleOperand,
    /// As it is written.
    pub(super) text: String,
}

/// One side of a comparison.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum RuleOperand {
    /// A field, or a value of the request, such as `@request.auth.id`.
    Path(String),
    Text(String),
    Number(String),
    /// A function with its arguments.
    Call(String),
}

/// Signs between operands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RuleSign {
    Equal,
    NotEqual,
    Like,
    NotLike,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl RuleSign {
    /// The sign when the operands change places; none for `~`.
    pub(super) fn turned(self) -> Option<Self> {
        Some(match self {
            Self::Equal | Self::NotEqual => self,
            Self::Like | Self::NotLike => return None,
            Self::Less => Self::Greater,
            Self::LessOrEqual => Self::GreaterOrEqual,
            Self::Greater => Self::Less,
            Self::GreaterOrEqual => Self::LessOrEqual,
        })
    }
}

impl RuleExpression {
    /// Reads a rule.
    ///
    /// # Errors
    /// Where it is none.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut parser = RuleParser { text, at: 0, depth: 0 };
        let expression = parser.any()?;
        match parser.rest() {
            "" => Ok(expression),
            rest => Err(format!("cannot parse `{rest}`")),
        }
    }

    /// All comparisons in it.
    pub(super) fn each_test<'a>(&'a self, visit: &mut dyn FnMut(&'a RuleTest)) {
        match self {
            Self::All(items) | Self::Any(items) => {
                items.iter().for_each(|item| item.each_test(visit));
            }
            Self::Test(test) => visit(test),
        }
    }
}

/// Parentheses within each other at most.
const DEPTH_MAX: usize = 50;

struct RuleParser<'a> {
    text: &'a str,
    at: usize,
    depth: usize,
}

impl<'a> RuleParser<'a> {
    /// What is left, without spaces and comments before it.
    fn rest(&mut self) -> &'a str {
        loop {
            let rest = &self.text[self.at..];
            let trimmed = rest.trim_start();
            self.at += rest.len() - trimmed.len();
            if !trimmed.starts_with("//") {
                return trimmed;
            }
            self.at += trimmed.find('\n').unwrap_or(trimmed.len());
        }
    }

    fn skip(&mut self, mark: &str) -> bool {
        let is_there = self.rest().starts_with(mark);
        if is_there {
            self.at += mark.len();
        }
        is_there
    }

    fn any(&mut self) -> Result<RuleExpression, String> {
        let mut items = vec![self.all()?];
        while self.skip("||") {
            items.push(self.all()?);
        }
        Ok(if items.len() == 1 { items.remove(0) } else { RuleExpression::Any(items) })
    }

    fn all(&mut self) -> Result<RuleExpression, String> {
        let mut items = Vec::new();
        loop {
            match self.item()? {
                RuleExpression::All(inner) => items.extend(inner),
                item => items.push(item),
            }
            if !self.skip("&&") {
                break;
            }
        }
        Ok(if items.len() == 1 { items.remove(0) } else { RuleExpression::All(items) })
    }

    fn item(&mut self) -> Result<RuleExpression, String> {
        if !self.skip("(") {
            return self.test().map(RuleExpression::Test);
        }
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err("parentheses are nested too deeply".to_owned());
        }
        let inner = self.any()?;
        self.depth -= 1;
        if self.skip(")") { Ok(inner) } else { Err("missing closing `)`".to_owned()) }
    }

    fn test(&mut self) -> Result<RuleTest, String> {
        self.rest();
        let start = self.at;
        let left = self.operand()?;
        let any = self.skip("?");
        let signs = [
            ("!=", RuleSign::NotEqual),
            ("!~", RuleSign::NotLike),
            ("<=", RuleSign::LessOrEqual),
            (">=", RuleSign::GreaterOrEqual),
            ("=", RuleSign::Equal),
            ("~", RuleSign::Like),
            ("<", RuleSign::Less),
            (">", RuleSign::Greater),
        ];
        let sign = signs.into_iter().find(|(mark, _)| self.skip(mark));
        let (_, sign) = sign.ok_or_else(|| {
            format!("expected a comparison operator after `{}`", &self.text[start..])
        })?;
        let right = self.operand()?;
        Ok(RuleTest { left, sign, any, right, text: self.text[start..self.at].to_owned() })
    }

    fn operand(&mut self) -> Result<RuleOperand, String> {
        let rest = self.rest();
        let first = rest.chars().next().ok_or("the rule ends in the middle of a comparison")?;
        if matches!(first, '\'' | '"') {
            return self.quoted(first);
        }
        let is_part = |one: char| one.is_ascii_alphanumeric() || "_.:@#".contains(one);
        let sign = usize::from(first == '-');
        let end = rest[sign..].find(|one| !is_part(one)).map_or(rest.len(), |end| sign + end);
        let word = &rest[..end];
        self.at += end;
        if word.is_empty() {
            return Err(format!("cannot parse `{rest}`"));
        }
        if rest[end..].starts_with('(') {
            let closing = rest[end..].find(')').ok_or("missing closing `)`")?;
            self.at += closing + 1;
            return Ok(RuleOperand::Call(rest[..=end + closing].to_owned()));
        }
        Ok(match first == '-' || first.is_ascii_digit() {
            true if word.parse::<f64>().is_ok() => RuleOperand::Number(word.to_owned()),
            true => return Err(format!("invalid number `{word}`")),
            false => RuleOperand::Path(word.to_owned()),
        })
    }

    fn quoted(&mut self, quote: char) -> Result<RuleOperand, String> {
        let rest = &self.text[self.at + 1..];
        let (mut text, mut is_escaped) = (String::new(), false);
        for (at, one) in rest.char_indices() {
            match (is_escaped, one) {
                (false, '\\') => is_escaped = true,
                (false, _) if one == quote => {
                    self.at += at + 2;
                    return Ok(RuleOperand::Text(text));
                }
                (false, _) => text.push(one),
                (true, _) => {
                    is_escaped = false;
                    match one {
                        'n' => text.push('\n'),
                        't' => text.push('\t'),
                        'r' => text.push('\r'),
                        '\\' | '\'' | '"' => text.push(one),
                        _ => text.extend(['\\', one]),
                    }
                }
            }
        }
        Err(format!("unterminated string: {quote}{rest}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(expression: &RuleExpression) -> String {
        let join = |items: &[RuleExpression], mark: &str| {
            format!("({})", items.iter().map(shown).collect::<Vec<_>>().join(mark))
        };
        match expression {
            RuleExpression::All(items) => join(items, " and "),
            RuleExpression::Any(items) => join(items, " or "),
            RuleExpression::Test(test) => test.text.clone(),
        }
    }

    #[test]
    fn rules_are_parsed_as_pocketbase_does() {
        for (rule, expected) in [
            ("a = 1 || b = 2 && c = 3", "(a = 1 or (b = 2 and c = 3))"),
            ("(a=1||b=2)&&c:each?='x)'", "((a=1 or b=2) and c:each?='x)')"),
            ("a = 1 // why\n && b != null", "(a = 1 and b != null)"),
            ("a = -1.5", "a = -1.5"),
            ("geoDistance(a.lon, 2) < 3", "geoDistance(a.lon, 2) < 3"),
        ] {
            assert_eq!(shown(&RuleExpression::parse(rule).unwrap()), expected);
        }
        for rule in ["", "a", "a =", "a = 'x", "(a = 1", "a = 1 b", "a = 1 &&", "a = 5x"] {
            RuleExpression::parse(rule).expect_err(rule);
        }
        let deep = format!("{}a = 1{}", "(".repeat(99), ")".repeat(99));
        RuleExpression::parse(&deep).expect_err("deep");
    }
}
