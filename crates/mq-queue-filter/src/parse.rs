//! The grammar of conditions.
//!
//! ```text
//! any     = all {OR all}
//! all     = term {AND term}
//! term    = NOT term | operand [test]
//! operand = header | constant | ("+" | "-") operand | "(" any ")"
//! test    = sign operand | IS [NOT] NULL | [NOT] IN "(" constant {"," constant} ")"
//!         | [NOT] BETWEEN operand AND operand | [NOT] (CONTAINS | STARTSWITH | ENDSWITH) text
//! ```

use super::tokens::{Token, tokens};
use super::{Condition, Constant, Expression, InvalidCondition, Operand, Place, TEXT_BYTES_MAX};
use std::cmp::Ordering::{self, Equal, Greater, Less};
use std::collections::BTreeSet;
use std::str::FromStr;

/// How deep parentheses, signs and NOT may nest.
const DEPTH_MAX: usize = 32;

type Parsed<T> = Result<T, InvalidCondition>;

impl FromStr for Condition {
    type Err = InvalidCondition;

    fn from_str(text: &str) -> Parsed<Condition> {
        if text.len() > TEXT_BYTES_MAX {
            let position = text[..text.floor_char_boundary(TEXT_BYTES_MAX)].chars().count() + 1;
            return Err(InvalidCondition { position, problem: "a filter has at most 64 KiB" });
        }
        let mut tokens = tokens(text)?;
        tokens.retain(|(_, token)| *token != Token::Comment);

        let mut parser = Parser { tokens, at: 0 };
        let root = parser.any(0)?;
        let root = parser.as_truth(root)?;
        match parser.peek() {
            Token::End => Ok(Condition { text: text.to_owned(), root }),
            _ => parser.refuse("expected AND, OR or the end"),
        }
    }
}

/// What stands in parentheses may be a condition or a plain operand, so each rule returns an [`Operand`].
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

    /// A header alone is never true in RocketMQ, and is most likely a tag that was given as SQL.
    fn as_truth(&self, operand: Operand) -> Parsed<Expression> {
        match operand {
            Operand::Truth(expression) => Ok(*expression),
            Operand::Constant(Constant::Flag(flag)) => Ok(Expression::Constant(flag)),
            _ => self.refuse("expected a comparison, IN, BETWEEN, IS NULL, CONTAINS, STARTSWITH or ENDSWITH"),
        }
    }

    fn joined(
        &mut self,
        word: &'static str,
        join: fn(Vec<Expression>) -> Expression,
        part: impl Fn(&mut Parser) -> Parsed<Operand>,
    ) -> Parsed<Operand> {
        let first = part(self)?;
        if *self.peek() != Token::Fixed(word) {
            return Ok(first);
        }
        let mut parts = vec![self.as_truth(first)?];
        while self.skip(word) {
            let next = part(self)?;
            parts.push(self.as_truth(next)?);
        }
        Ok(Operand::Truth(Box::new(join(parts))))
    }

    fn any(&mut self, depth: usize) -> Parsed<Operand> {
        let all = |parser: &mut Parser| parser.joined("AND", Expression::All, |parser| parser.term(depth));
        self.joined("OR", Expression::Any, all)
    }

    fn term(&mut self, depth: usize) -> Parsed<Operand> {
        self.check_depth(depth)?;
        let expression = if self.skip("NOT") {
            let inner = self.term(depth + 1)?;
            negated_if(true, self.as_truth(inner)?)
        } else {
            let left = self.operand(depth)?;
            if matches!(self.peek(), Token::End | Token::Fixed("AND" | "OR" | ")")) {
                return Ok(left);
            }
            self.test(left, depth)?
        };
        Ok(Operand::Truth(Box::new(expression)))
    }

    fn check_depth(&self, depth: usize) -> Parsed<()> {
        match depth == DEPTH_MAX && matches!(self.peek(), Token::Fixed("NOT" | "(" | "+" | "-")) {
            true => self.refuse("a filter has at most 32 levels"),
            false => Ok(()),
        }
    }

    fn operand(&mut self, depth: usize) -> Parsed<Operand> {
        self.check_depth(depth)?;
        if self.skip("(") {
            let inner = self.any(depth + 1)?;
            return self.require(")", "expected AND, OR or )").map(|()| inner);
        }
        let is_minus = self.skip("-");
        if is_minus || self.skip("+") {
            return match self.operand(depth + 1)? {
                Operand::Constant(Constant::Number(number)) => {
                    Ok(Operand::Constant(Constant::Number(if is_minus { number.negated() } else { number })))
                }
                _ => self.refuse("only a number has a sign; a name with one needs double quotes"),
            };
        }
        let found = self.take(|token| match token {
            Token::Header(name) => Some(Operand::Header(name.clone())),
            Token::Constant(constant) => Some(Operand::Constant(constant.clone())),
            _ => None,
        });
        found.map_or(self.refuse("expected a header, a number, TRUE, FALSE, or text in single quotes"), Ok)
    }

    fn test(&mut self, left: Operand, depth: usize) -> Parsed<Expression> {
        if let Some(orders) = self.sign() {
            return self.comparison(left, orders, depth);
        }
        let asks_for_null = self.skip("IS");
        let is_negated = self.skip("NOT");
        let test = if asks_for_null {
            self.require("NULL", "expected NULL").map(|()| Expression::IsNull(left))?
        } else if self.skip("IN") {
            self.list(left)?
        } else if self.skip("BETWEEN") {
            self.range(left, depth)?
        } else {
            let place = self.place()?;
            return Ok(Expression::Search { operand: left, place, text: self.text()?, is_negated });
        };
        Ok(negated_if(is_negated, test))
    }

    fn comparison(&mut self, left: Operand, orders: &'static [Ordering], depth: usize) -> Parsed<Expression> {
        let right = self.operand(depth)?;
        Ok(Expression::Compare(left, orders, right))
    }

    /// The operand is tested twice, so ranges within it would take exponential time.
    fn range(&mut self, operand: Operand, depth: usize) -> Parsed<Expression> {
        if matches!(operand, Operand::Truth(_)) {
            return self.refuse("BETWEEN applies only to a header or a constant");
        }
        let lowest = self.comparison(operand.clone(), &[Greater, Equal], depth)?;
        self.require("AND", "expected AND")?;
        Ok(Expression::All(vec![lowest, self.comparison(operand, &[Less, Equal], depth)?]))
    }

    fn list(&mut self, operand: Operand) -> Parsed<Expression> {
        self.require("(", "expected (")?;
        let mut texts = BTreeSet::new();
        let mut others = Vec::new();
        loop {
            match self.take(|token| if let Token::Constant(it) = token { Some(it.clone()) } else { None }) {
                Some(Constant::Text(text)) => drop(texts.insert(text.into_bytes())),
                Some(other) => others.push(other),
                None => return self.refuse("expected a number, TRUE, FALSE, or text in single quotes"),
            }
            if !self.skip(",") {
                return self.require(")", "expected , or )").map(|()| Expression::In {
                    operand,
                    texts,
                    others,
                });
            }
        }
    }

    /// The orders for which a sign is true.
    fn sign(&mut self) -> Option<&'static [Ordering]> {
        self.take::<&[Ordering]>(|token| match token {
            Token::Fixed("=") => Some(&[Equal]),
            Token::Fixed("<>" | "!=") => Some(&[Less, Greater]),
            Token::Fixed("<") => Some(&[Less]),
            Token::Fixed(">") => Some(&[Greater]),
            Token::Fixed("<=") => Some(&[Less, Equal]),
            Token::Fixed(">=") => Some(&[Greater, Equal]),
            _ => None,
        })
    }

    fn place(&mut self) -> Parsed<Place> {
        let found = self.take(|token| match token {
            Token::Fixed("CONTAINS") => Some(Place::Anywhere),
            Token::Fixed("STARTSWITH") => Some(Place::Start),
            Token::Fixed("ENDSWITH") => Some(Place::End),
            _ => None,
        });
        found.map_or(
            self.refuse("expected a comparison, IN, BETWEEN, IS NULL, CONTAINS, STARTSWITH or ENDSWITH"),
            Ok,
        )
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
