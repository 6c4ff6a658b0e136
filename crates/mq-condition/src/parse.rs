//! The grammar of conditions.
//!
//! ```text
//! any   = all {OR all}
//! all   = term {AND term}
//! term  = NOT term | "(" any ")" | TRUE | FALSE | header test | constant sign (header | number)
//! test  = sign constant | IS [NOT] NULL | [NOT] IN "(" constant {"," constant} ")"
//!       | [NOT] BETWEEN constant AND constant | [NOT] (CONTAINS | STARTSWITH | ENDSWITH) text
//! ```

use super::tokens::{Token, tokens};
use super::{Condition, Constant, Expression, InvalidCondition, TEXT_BYTES_MAX, Test};
use std::cmp::Ordering::{self, Equal, Greater, Less};
use std::str::FromStr;

/// How deep parentheses and NOT may nest.
const DEPTH_MAX: usize = 32;

type Parsed<T> = Result<T, InvalidCondition>;

impl FromStr for Condition {
    type Err = InvalidCondition;

    fn from_str(text: &str) -> Parsed<Condition> {
        if text.len() > TEXT_BYTES_MAX {
            let position = text[..text.floor_char_boundary(TEXT_BYTES_MAX)].chars().count() + 1;
            return Err(InvalidCondition { position, problem: "a filter has at most 4096 bytes" });
        }
        let mut parser = Parser { tokens: tokens(text)?, at: 0 };
        let root = parser.any(0)?;
        match parser.peek() {
            Token::End => Ok(Condition { text: text.to_owned(), root }),
            _ => parser.refuse("expected AND, OR or the end"),
        }
    }
}

struct Parser {
    tokens: Vec<(usize, Token)>,
    at: usize,
}

impl Parser {
    fn peek(&self) -> &Token {
        &self.tokens[self.at].1
    }

    fn refuse<T>(&self, problem: &'static str) -> Parsed<T> {
        Err(InvalidCondition { position: self.tokens[self.at].0, problem })
    }

    /// Takes the next token, if `read` makes something of it.
    fn take<T>(&mut self, read: impl FnOnce(&Token) -> Option<T>) -> Option<T> {
        read(self.peek()).inspect(|_| self.at += 1)
    }

    fn skip(&mut self, fixed: &'static str) -> bool {
        self.take(|token| (*token == Token::Fixed(fixed)).then_some(())).is_some()
    }

    fn require(&mut self, fixed: &'static str, problem: &'static str) -> Parsed<()> {
        if self.skip(fixed) { Ok(()) } else { self.refuse(problem) }
    }

    fn list<T>(
        &mut self,
        separator: &'static str,
        item: impl Fn(&mut Parser) -> Parsed<T>,
    ) -> Parsed<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.skip(separator) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn any(&mut self, depth: usize) -> Parsed<Expression> {
        let all = |parser: &mut Parser| parser.list("AND", |parser| parser.term(depth)).map(Expression::All);
        self.list("OR", all).map(Expression::Any)
    }

    fn term(&mut self, depth: usize) -> Parsed<Expression> {
        if depth == DEPTH_MAX && matches!(self.peek(), Token::Fixed("NOT" | "(")) {
            return self.refuse("a filter has at most 32 levels");
        }
        if self.skip("NOT") {
            return Ok(negated_if(true, self.term(depth + 1)?));
        }
        if self.skip("(") {
            let inner = self.any(depth + 1)?;
            return self.require(")", "expected AND, OR or )").map(|()| inner);
        }
        match self.header() {
            Some(header) => self.test(&header),
            None => self.constant_first(),
        }
    }

    /// `TRUE`, `5 < weight`, or the `1 = 1` with which programs begin a condition that they put together.
    fn constant_first(&mut self) -> Parsed<Expression> {
        let constant = self.constant().or_else(|_| self.refuse("expected the name of a header"))?;
        let (orders, mirrored) = match (self.sign(), &constant) {
            (Some(sign), _) => sign,
            (None, Constant::Flag(flag)) => return Ok(Expression::Constant(*flag)),
            (None, _) => return self.refuse("expected a comparison, such as ="),
        };
        if let Some(header) = self.header() {
            return Ok(Expression::Test { header, test: Test::Compare(mirrored, constant) });
        }
        let order = self.take(|token| match (&constant, token) {
            (Constant::Number(left), Token::Constant(Constant::Number(right))) => left.compare(*right),
            _ => None,
        });
        order.map_or(self.refuse("expected the name of a header"), |it| {
            Ok(Expression::Constant(orders.contains(&it)))
        })
    }

    fn test(&mut self, header: &str) -> Parsed<Expression> {
        let of_header = |test| Expression::Test { header: header.to_owned(), test };
        if let Some((orders, _)) = self.sign() {
            return Ok(of_header(Test::Compare(orders, self.constant()?)));
        }
        let (asks_for_null, is_negated) = (self.skip("IS"), self.skip("NOT"));
        let test = if asks_for_null {
            self.require("NULL", "expected NULL").map(|()| of_header(Test::IsNull))?
        } else if self.skip("IN") {
            self.require("(", "expected (")?;
            let list = self.list(",", Parser::constant)?;
            self.require(")", "expected , or )").map(|()| of_header(Test::In(list)))?
        } else if self.skip("BETWEEN") {
            let lowest = of_header(Test::Compare(&[Greater, Equal], self.constant()?));
            self.require("AND", "expected AND")?;
            Expression::All(vec![lowest, of_header(Test::Compare(&[Less, Equal], self.constant()?))])
        } else if self.skip("CONTAINS") {
            of_header(Test::Contains(self.text()?))
        } else if self.skip("STARTSWITH") {
            of_header(Test::StartsWith(self.text()?))
        } else if self.skip("ENDSWITH") {
            of_header(Test::EndsWith(self.text()?))
        } else {
            return self
                .refuse("expected a comparison, IN, BETWEEN, IS NULL, CONTAINS, STARTSWITH or ENDSWITH");
        };
        Ok(negated_if(is_negated, test))
    }

    /// The orders for which a sign is true, and the same with its sides swapped.
    fn sign(&mut self) -> Option<(&'static [Ordering], &'static [Ordering])> {
        self.take::<(&[Ordering], &[Ordering])>(|token| match token {
            Token::Fixed("=") => Some((&[Equal], &[Equal])),
            Token::Fixed("<>" | "!=") => Some((&[Less, Greater], &[Less, Greater])),
            Token::Fixed("<") => Some((&[Less], &[Greater])),
            Token::Fixed(">") => Some((&[Greater], &[Less])),
            Token::Fixed("<=") => Some((&[Less, Equal], &[Greater, Equal])),
            Token::Fixed(">=") => Some((&[Greater, Equal], &[Less, Equal])),
            _ => None,
        })
    }

    fn header(&mut self) -> Option<String> {
        self.take(|token| if let Token::Header(name) = token { Some(name.clone()) } else { None })
    }

    fn constant(&mut self) -> Parsed<Constant> {
        let found = self.take(|token| if let Token::Constant(it) = token { Some(it.clone()) } else { None });
        found.map_or(self.refuse("expected a number, TRUE, FALSE, or text in single quotes"), Ok)
    }

    fn text(&mut self) -> Parsed<String> {
        let found = self.take(|token| match token {
            Token::Constant(Constant::Text(text)) => Some(text.clone()),
            _ => None,
        });
        found.map_or(self.refuse("expected text in single quotes"), Ok)
    }
}

fn negated_if(is_negated: bool, expression: Expression) -> Expression {
    if is_negated { Expression::Not(Box::new(expression)) } else { expression }
}
