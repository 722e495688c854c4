//! The grammar of expressions.

use super::{ExpressionKind, LINKS_PER_PIECE, LexemeKind, Result, Translator};

const UNARY_PRIORITY: u8 = 8;

/// A chain of operators or suffixes that apply from left to right, such as `a + b + c` or `a.b.c`. Each of them is one *link*.
/// `start` and `closing_brace` are offsets in the translated output.
struct OperatorChain {
    start: usize,
    links: usize,
    /// The translator splits a long chain into pieces, and emits them as the list in a call of the Lua helper `_51_take{…}`. This
    /// is the offset of that `}` in the output; `None` until the first split.
    closing_brace: Option<usize>,
}

impl OperatorChain {
    fn at(start: usize) -> Self {
        Self { start, links: 0, closing_brace: None }
    }
}

impl Translator<'_> {
    pub(super) fn expression(&mut self) -> Result<()> {
        self.operations(0).map(drop)
    }

    /// Copies an expression up to the first operator that binds no tighter than `outer_priority`.
    fn operations(&mut self, outer_priority: u8) -> Result<ExpressionKind> {
        self.descend()?;
        let mut chain = OperatorChain::at(self.next_position());
        let mut kind = self.operand()?;
        while let Some((left_priority, right_priority)) = priorities(&self.next.text)
            && left_priority > outer_priority
        {
            if self.is_at("..") {
                self.concatenation(chain.start, kind, right_priority)?;
                chain = OperatorChain::at(chain.start);
                kind = ExpressionKind::Text;
            } else {
                self.begin_link(&mut chain);
                self.copy()?;
                self.operations(right_priority)?;
                kind = ExpressionKind::Other;
            }
        }
        self.depth -= 1;
        Ok(kind)
    }

    fn concatenation(&mut self, left_start: usize, left: ExpressionKind, priority: u8) -> Result<()> {
        if self.names_concat {
            self.copy_as(",")?;
            self.operations(priority)?;
            self.wrap(left_start, "_51_concat(");
            return Ok(());
        }
        if left != ExpressionKind::Text {
            self.wrap(left_start, "_51_text(");
        }
        self.copy()?;
        let right_start = self.next_position();
        if self.operations(priority)? != ExpressionKind::Text {
            self.wrap(right_start, "_51_text(");
        }
        Ok(())
    }

    /// Counts the next operator or suffix of a chain such as `a + b + c`. Luau limits how deeply a chain nests. So after every
    /// [`LINKS_PER_PIECE`] of them, this wraps the output so far in a call of the helper `_51_hold`, which stores the intermediate
    /// result for the rest of the chain.
    fn begin_link(&mut self, chain: &mut OperatorChain) {
        chain.links += 1;
        if !chain.links.is_multiple_of(LINKS_PER_PIECE) {
            return;
        }
        if let Some(brace) = chain.closing_brace {
            self.output[brace] = b',';
            self.wrap(brace + 1, "_51_hold(_51_take()");
        } else {
            self.wrap(chain.start, "_51_take{_51_hold(");
        }
        chain.closing_brace = Some(self.output.len());
        self.append("}");
    }

    fn operand(&mut self) -> Result<ExpressionKind> {
        let line = self.next.first_line;
        match (self.next.kind, &*self.next.text) {
            (LexemeKind::String, _) => return self.copy().map(|()| ExpressionKind::Text),
            (LexemeKind::Number, _) | (_, b"nil" | b"true" | b"false") => self.copy()?,
            (_, b"...") => {
                self.uses_varargs = true;
                self.copy()?;
            }
            (_, b"#") if self.names_len => {
                self.copy_as("_51_length(")?;
                self.operations(UNARY_PRIORITY)?;
                self.append(")");
            }
            (_, b"#" | b"-" | b"not") => {
                self.copy()?;
                self.operations(UNARY_PRIORITY)?;
            }
            (_, b"{") => self.table()?,
            (_, b"function") => {
                self.copy()?;
                self.function_body(line)?;
            }
            _ => return self.suffixed_expression(),
        }
        Ok(ExpressionKind::Other)
    }

    pub(super) fn suffixed_expression(&mut self) -> Result<ExpressionKind> {
        let mut chain = OperatorChain::at(self.next_position());
        let line = self.next.first_line;
        if self.next.kind == LexemeKind::Name {
            self.name()?;
        } else if self.accept("(")? {
            self.expression()?;
            self.close(")", "(", line)?;
        } else {
            return self.fail("unexpected symbol");
        }
        let mut kind = ExpressionKind::Other;
        while self.next.kind == LexemeKind::String || matches!(&*self.next.text, b"." | b"[" | b":" | b"(" | b"{") {
            self.begin_link(&mut chain);
            kind = self.suffix()?;
        }
        Ok(kind)
    }

    fn suffix(&mut self) -> Result<ExpressionKind> {
        if self.accept(".")? {
            return self.name().map(|()| ExpressionKind::Other);
        }
        if self.accept("[")? {
            self.expression()?;
            return self.require("]").map(|()| ExpressionKind::Other);
        }
        if self.accept(":")? {
            self.name()?;
        }
        self.arguments().map(|()| ExpressionKind::Call)
    }

    fn arguments(&mut self) -> Result<()> {
        let line = self.next.first_line;
        if self.next.kind == LexemeKind::String {
            self.copy()
        } else if self.is_at("{") {
            self.table()
        } else if self.accept("(")? {
            if !self.is_at(")") {
                self.list(",", Self::expression)?;
            }
            self.close(")", "(", line)
        } else {
            self.fail("function arguments expected")
        }
    }

    fn table(&mut self) -> Result<()> {
        let line = self.next.first_line;
        self.copy()?;
        while !self.is_at("}") {
            if self.accept("[")? {
                self.expression()?;
                self.require("]")?;
                self.require("=")?;
            } else if self.next.kind == LexemeKind::Name && *self.lexer.clone().read()?.text == *b"=" {
                self.name()?;
                self.require("=")?;
            }
            self.expression()?;
            if !self.accept(",")? && !self.accept(";")? {
                break;
            }
        }
        self.close("}", "{", line)
    }
}

/// Returns how tightly a binary operator binds its left and its right operand.
fn priorities(operator: &[u8]) -> Option<(u8, u8)> {
    Some(match operator {
        b"or" => (1, 1),
        b"and" => (2, 2),
        b"<" | b">" | b"<=" | b">=" | b"==" | b"~=" => (3, 3),
        b".." => (5, 4),
        b"+" | b"-" => (6, 6),
        b"*" | b"/" | b"%" => (7, 7),
        b"^" => (10, 9),
        _ => return None,
    })
}
