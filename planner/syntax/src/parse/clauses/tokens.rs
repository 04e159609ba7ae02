//! The tokens before and behind the position of the pass. Beyond either end there is EOF.

use crate::parse::lex::{Source, keyword};
use crate::parse::{Parse, is_word};
use repr::SqlError;
use sqlparser::ast::Ident;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Span, Token, TokenWithSpan};

static EOF: TokenWithSpan = TokenWithSpan {
    token: Token::EOF,
    span: Span::empty(),
};

/// The tokens that the pass has not read yet.
pub(super) struct Input<'t> {
    source: &'t Source<'t>,
    rest: &'t [TokenWithSpan],
}

impl<'t> Input<'t> {
    pub fn new(source: &'t Source<'t>, rest: &'t [TokenWithSpan]) -> Self {
        Input { source, rest }
    }

    pub fn len(&self) -> usize {
        self.rest.len()
    }

    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub fn peek(&self, n: usize) -> &'t TokenWithSpan {
        self.rest.get(n).unwrap_or(&EOF)
    }

    pub fn token(&self, n: usize) -> &'t Token {
        &self.peek(n).token
    }

    pub fn keyword(&self, n: usize) -> Option<Keyword> {
        keyword(self.peek(n))
    }

    pub fn is_word(&self, n: usize, word: &str) -> bool {
        is_word(self.peek(n), word)
    }

    /// Whether these words, which blanks separate, come next.
    pub fn starts_with(&self, words: &str) -> bool {
        words
            .split(' ')
            .enumerate()
            .all(|(n, word)| self.is_word(n, word))
    }

    /// The number of tokens of the name that begins at `n`, with its qualifiers.
    pub fn name_length(&self, n: usize) -> usize {
        let is_word = |at: usize| matches!(self.token(n + at), Token::Word(_));
        let mut length = usize::from(is_word(0));
        while length > 0 && *self.token(n + length) == Token::Period && is_word(length + 1) {
            length += 2;
        }
        length
    }

    /// The tokens from `n` to the end of the enclosing parentheses or statement: the offset of
    /// each, and the number of parentheses that are open after it.
    pub fn depths_from(&self, n: usize) -> impl Iterator<Item = (usize, usize)> {
        (n..self.len()).scan(0_usize, |depth, at| {
            plan::budget::checkpoint();
            match self.token(at) {
                Token::LParen => *depth += 1,
                Token::RParen => *depth = depth.checked_sub(1)?,
                Token::SemiColon => return None,
                _ => {}
            }
            Some((at, *depth))
        })
    }

    pub fn skip(&mut self, count: usize) {
        self.rest = &self.rest[count.min(self.len())..];
    }

    pub fn advance(&mut self) -> &'t TokenWithSpan {
        let token = self.peek(0);
        self.skip(1);
        token
    }

    /// Consumes the words if all of them come next.
    pub fn accept(&mut self, words: &str) -> bool {
        let found = self.starts_with(words);
        if found {
            self.skip(words.split(' ').count());
        }
        found
    }

    pub fn accept_token(&mut self, token: &Token) -> bool {
        let found = self.token(0) == token;
        self.skip(usize::from(found));
        found
    }

    pub fn expect(&mut self, words: &str) -> Parse<()> {
        if words.split(' ').all(|word| self.accept(word)) {
            Ok(())
        } else {
            Err(self.unexpected())
        }
    }

    pub fn ident(&mut self) -> Parse<Ident> {
        match self.token(0) {
            Token::Word(word) => Ok(word.to_ident(self.advance().span)),
            _ => Err(self.unexpected()),
        }
    }

    /// `a, b, c`
    pub fn idents(&mut self) -> Parse<Vec<Ident>> {
        let mut idents = vec![self.ident()?];
        while self.accept_token(&Token::Comma) {
            idents.push(self.ident()?);
        }
        Ok(idents)
    }

    /// Consumes the tokens up to a word, and that word. Returns the text before it.
    pub fn text_until(&mut self, word: &str) -> Parse<&'t str> {
        let count = (1..self.len()).find(|n| self.is_word(*n, word));
        let count = count.ok_or_else(|| self.unexpected())?;
        let [first, last] = [0, count - 1].map(|n| self.source.byte_range(self.peek(n)));
        self.skip(count + 1);
        Ok(&self.source.text()[first.start..last.end])
    }

    pub fn unexpected(&self) -> SqlError {
        self.source.syntax_error(self.peek(0))
    }
}

/// The tokens for sqlparser.
pub(super) struct Output(Vec<TokenWithSpan>);

impl Output {
    pub fn with_capacity(tokens: usize) -> Output {
        Output(Vec::with_capacity(tokens))
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn get(&self, index: usize) -> &TokenWithSpan {
        self.0.get(index).unwrap_or(&EOF)
    }

    pub fn since(&self, start: usize) -> &[TokenWithSpan] {
        self.0.get(start..).unwrap_or_default()
    }

    /// Counts from the end: 0 is the last token.
    pub fn back(&self, n: usize) -> &TokenWithSpan {
        self.0.iter().nth_back(n).unwrap_or(&EOF)
    }

    pub fn keyword_back(&self, n: usize) -> Option<Keyword> {
        keyword(self.back(n))
    }

    /// The number of tokens of the name that ends `n` tokens from the end, with its qualifiers.
    pub fn name_length(&self, n: usize) -> usize {
        let is_word = |at: usize| matches!(self.back(n + at).token, Token::Word(_));
        let mut length = usize::from(is_word(0));
        while length > 0 && self.back(n + length).token == Token::Period && is_word(length + 1) {
            length += 2;
        }
        length
    }

    pub fn push(&mut self, token: TokenWithSpan) {
        self.0.push(token);
    }

    /// Adds tokens that are not in the text. Errors about them point at `span`.
    pub fn generated(&mut self, tokens: impl IntoIterator<Item = Token>, span: Span) {
        self.0.extend(
            tokens
                .into_iter()
                .map(|token| TokenWithSpan { token, span }),
        );
    }

    pub fn keywords(&mut self, words: &str, span: Span) {
        self.generated(words.split(' ').map(Token::make_keyword), span);
    }

    pub fn replace(&mut self, index: usize, token: Token) {
        if let Some(old) = self.0.get_mut(index) {
            old.token = token;
        }
    }

    pub fn take_from(&mut self, start: usize) -> Vec<TokenWithSpan> {
        if start == 0 {
            return std::mem::take(&mut self.0);
        }
        self.0.split_off(start.min(self.len()))
    }
}
