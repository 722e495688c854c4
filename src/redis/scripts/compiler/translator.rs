//! Follows the grammar of Lua 5.1, and copies each token with the changes that Luau needs. It builds no tree: when it learns
//! that an expression needs a call around it, it inserts the call's beginning into the output.

mod expressions;

use std::iter::repeat_n;

use memchr::memmem;

use super::lexer::{Lexeme, LexemeKind, Lexer, syntax_error, with_plain_line_breaks};
use super::{MAX_SOURCE_BYTES, Result};

/// Lua 5.1's limit for nested blocks and expressions.
const MAX_DEPTH: usize = 200;
/// The size limit of the translated code. Luau's compiler needs up to 50 times as much memory. Only a source that
/// consists mostly of `..` or `#` grows to this size.
const MAX_OUTPUT_BYTES: usize = 4 * MAX_SOURCE_BYTES;
/// How many links (operators or suffixes) each piece has when a long [chain of operators](expressions) is split. Each link can need
/// one of a function's 255 registers, and local variables may already use 200 of them.
const LINKS_PER_PIECE: usize = 16;

pub(super) fn translate(source: &[u8]) -> Result<Vec<u8>> {
    let source = with_plain_line_breaks(source);
    let mut lexer = Lexer::new(&source);
    let mut translator = Translator {
        next: lexer.read()?,
        lexer,
        output: Vec::new(),
        output_line: 1,
        depth: 0,
        uses_varargs: false,
        uses_of_arg: 0,
        names_concat: memmem::find(&source, b"__concat").is_some(),
        names_len: memmem::find(&source, b"__len").is_some(),
    };
    translator.block()?;
    if translator.next.kind == LexemeKind::End { Ok(translator.output) } else { translator.fail("'<eof>' expected") }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ExpressionKind {
    /// A literal string, or the result of `..`.
    Text,
    Call,
    Other,
}

struct Translator<'s> {
    lexer: Lexer<'s>,
    /// The first token that is not copied yet.
    next: Lexeme<'s>,
    output: Vec<u8>,
    output_line: usize,
    depth: usize,
    /// Whether the innermost function has used `...` so far.
    uses_varargs: bool,
    uses_of_arg: usize,
    names_concat: bool,
    names_len: bool,
}

/// The methods that read tokens and write the output.
impl Translator<'_> {
    fn fail<T>(&self, message: &str) -> Result<T> {
        Err(syntax_error(self.next.last_line, message, &self.next.text))
    }

    fn is_at(&self, symbol: &str) -> bool {
        *self.next.text == *symbol.as_bytes()
    }

    /// Appends line breaks until the output is on the same line as the next token in the source. Returns the offset in the output
    /// at which that token will begin.
    fn next_position(&mut self) -> usize {
        if self.output_line < self.next.first_line {
            self.output.extend(repeat_n(b'\n', self.next.first_line - self.output_line));
            self.output_line = self.next.first_line;
        }
        self.output.len()
    }

    fn copy(&mut self) -> Result<()> {
        if self.next_position() > MAX_OUTPUT_BYTES {
            return self.fail("chunk has too many operators");
        }
        self.output.extend_from_slice(&self.next.text);
        self.output.push(b' ');
        self.output_line = self.next.last_line;
        self.next = self.lexer.read()?;
        Ok(())
    }

    fn copy_as(&mut self, code: &'static str) -> Result<()> {
        self.next.text = code.as_bytes().into();
        self.copy()
    }

    fn accept(&mut self, symbol: &str) -> Result<bool> {
        if self.is_at(symbol) { self.copy().map(|()| true) } else { Ok(false) }
    }

    fn require(&mut self, symbol: &str) -> Result<()> {
        if self.is_at(symbol) { self.copy() } else { self.fail(&format!("'{symbol}' expected")) }
    }

    fn close(&mut self, closing: &str, opening: &str, line: usize) -> Result<()> {
        if self.is_at(closing) || line == self.next.last_line {
            return self.require(closing);
        }
        self.fail(&format!("'{closing}' expected (to close '{opening}' at line {line})"))
    }

    fn name(&mut self) -> Result<()> {
        self.uses_of_arg += usize::from(self.is_at("arg"));
        if self.next.kind == LexemeKind::Name { self.copy() } else { self.fail("'<name>' expected") }
    }

    fn list<T>(&mut self, separator: &str, item: fn(&mut Self) -> Result<T>) -> Result<()> {
        item(self)?;
        while self.accept(separator)? {
            item(self)?;
        }
        Ok(())
    }

    fn append(&mut self, code: &str) {
        self.output.extend_from_slice(code.as_bytes());
    }

    fn insert(&mut self, position: usize, code: &str) {
        self.output.splice(position..position, code.bytes());
    }

    /// Wraps the output since `start` in a call: inserts `opening`, such as `f(`, at `start`, and appends `)`.
    fn wrap(&mut self, start: usize, opening: &str) {
        self.insert(start, opening);
        self.append(")");
    }

    fn descend(&mut self) -> Result<()> {
        self.depth += 1;
        if self.depth > MAX_DEPTH { self.fail("chunk has too many syntax levels") } else { Ok(()) }
    }
}

/// The grammar of statements.
impl Translator<'_> {
    fn is_at_end_of_block(&self) -> bool {
        self.next.kind == LexemeKind::End || matches!(&*self.next.text, b"else" | b"elseif" | b"end" | b"until")
    }

    fn block(&mut self) -> Result<()> {
        self.descend()?;
        let mut has_left = false;
        while !has_left && !self.is_at_end_of_block() {
            has_left = self.is_at("return") || self.is_at("break");
            self.statement()?;
            // End every statement with `;`. Otherwise, if the statement ends with a call that the translator has inserted, a
            // following `(` could be read as a further call on its result.
            if !self.accept(";")? {
                self.append(";");
            }
        }
        self.depth -= 1;
        Ok(())
    }

    fn statement(&mut self) -> Result<()> {
        let line = self.next.first_line;
        match &*self.next.text {
            b"if" => self.conditional(line),
            b"do" => self.do_block("do", line),
            b"while" => {
                self.copy()?;
                self.expression()?;
                self.do_block("while", line)
            }
            b"for" => {
                self.copy()?;
                self.list(",", Self::name)?;
                if !self.accept("=")? && !self.accept("in")? {
                    return self.fail("'=' or 'in' expected");
                }
                self.list(",", Self::expression)?;
                self.do_block("for", line)
            }
            b"repeat" => {
                self.copy()?;
                self.block()?;
                self.close("until", "repeat", line)?;
                self.expression()
            }
            b"function" => {
                self.copy()?;
                self.list(".", Self::name)?;
                if self.accept(":")? {
                    self.name()?;
                }
                self.function_body(line)
            }
            b"local" => self.local(line),
            b"return" => {
                self.copy()?;
                if self.is_at_end_of_block() || self.is_at(";") { Ok(()) } else { self.list(",", Self::expression) }
            }
            b"break" => self.copy(),
            _ => self.call_or_assignment(),
        }
    }

    fn do_block(&mut self, opening: &str, line: usize) -> Result<()> {
        self.require("do")?;
        self.block()?;
        self.close("end", opening, line)
    }

    fn conditional(&mut self, line: usize) -> Result<()> {
        for branches in 1.. {
            self.copy()?;
            self.expression()?;
            self.require("then")?;
            self.block()?;
            if !self.is_at("elseif") {
                break;
            }
            if branches % LINKS_PER_PIECE == 0 {
                self.append("else _51_hold(true) end if not _51_take() then ");
            }
        }
        if self.accept("else")? {
            self.block()?;
        }
        self.close("end", "if", line)
    }

    fn local(&mut self, line: usize) -> Result<()> {
        self.copy()?;
        if self.accept("function")? {
            self.name()?;
            return self.function_body(line);
        }
        self.list(",", Self::name)?;
        if self.accept("=")? { self.list(",", Self::expression) } else { Ok(()) }
    }

    fn call_or_assignment(&mut self) -> Result<()> {
        if self.suffixed_expression()? == ExpressionKind::Call {
            return Ok(());
        }
        while self.accept(",")? {
            self.suffixed_expression()?;
        }
        self.require("=")?;
        self.list(",", Self::expression)
    }

    fn function_body(&mut self, line: usize) -> Result<()> {
        let outer_uses_varargs = std::mem::take(&mut self.uses_varargs);
        let has_varargs = self.parameters()?;
        let start = self.output.len();
        let earlier_uses_of_arg = self.uses_of_arg;
        self.block()?;
        if has_varargs && self.uses_of_arg > earlier_uses_of_arg {
            // In a function that uses `...`, Lua 5.1 leaves `arg` nil.
            self.insert(start, if self.uses_varargs { "local arg;" } else { "local arg = _51_pack(...);" });
        }
        self.uses_varargs = outer_uses_varargs;
        self.close("end", "function", line)
    }

    /// Returns whether the parameters end with `...`.
    fn parameters(&mut self) -> Result<bool> {
        self.require("(")?;
        let mut has_more = !self.is_at(")");
        while has_more {
            if self.accept("...")? {
                return self.require(")").map(|()| true);
            }
            self.name()?;
            has_more = self.accept(",")?;
        }
        self.require(")").map(|()| false)
    }
}
