//! A configuration says which dictionary each kind of token goes to.

use crate::Dictionary;
use crate::parser::{Token, TokenKind, Tokens};
use repr::search::LEXEME_BYTES_MAX;
use repr::{SqlError, SqlState};
use std::borrow::Cow;

const SIMPLE_OID: u32 = 3748;
const STEPS_PER_WORD: usize = 200;

/// A built-in configuration: `simple`, or that of a language.
#[derive(Clone, Copy, Debug)]
pub struct Configuration {
    words: Dictionary,
}

/// A token, and what the configuration makes of it.
#[derive(Debug)]
pub(crate) struct AnalyzedToken<'a> {
    pub token: Token<'a>,
    /// The number of words up to this token. Stop words count, blanks and tags do not.
    pub position: usize,
    pub lexeme: Option<Cow<'a, str>>,
}

impl Configuration {
    pub fn all() -> impl Iterator<Item = Configuration> {
        Dictionary::all().map(|words| Configuration { words })
    }

    /// # Errors
    /// 42704.
    pub fn by_oid(oid: u32) -> Result<Configuration, SqlError> {
        Configuration::all()
            .find(|of| of.oid() == oid)
            .ok_or_else(|| {
                let message = format!("text search configuration with OID {oid} does not exist");
                SqlError::new(SqlState::UNDEFINED_OBJECT, message)
            })
    }

    pub fn oid(self) -> u32 {
        self.words
            .language()
            .map_or(SIMPLE_OID, |_| self.words.oid() + 1)
    }

    pub fn name(self) -> &'static str {
        self.words.language().unwrap_or("simple")
    }

    /// `None` if tokens of this kind are no words.
    pub fn dictionary(self, kind: TokenKind) -> Option<Dictionary> {
        use TokenKind as K;
        match kind {
            K::AsciiWord | K::AsciiHyphenated | K::AsciiPart if self.name() == "russian" => {
                Dictionary::all().find(|of| of.language() == Some("english"))
            }
            K::AsciiWord
            | K::AsciiHyphenated
            | K::AsciiPart
            | K::Word
            | K::Hyphenated
            | K::Part => Some(self.words),
            K::NumericWord
            | K::NumericHyphenated
            | K::NumericPart
            | K::Email
            | K::Url
            | K::Host
            | K::UrlPath
            | K::File
            | K::Version
            | K::Scientific
            | K::Decimal
            | K::Integer
            | K::UnsignedInteger => Some(Dictionary::SIMPLE),
            K::Blank | K::Tag | K::Protocol | K::Entity => None,
        }
    }

    /// Shows the tokens of a text, but for those that are too long for a lexeme. Returns the number of words.
    pub(crate) fn analyze<'a>(
        self,
        text: &'a str,
        mut see: impl FnMut(AnalyzedToken<'a>) -> Result<(), SqlError>,
    ) -> Result<usize, SqlError> {
        let mut position = 0;
        for token in Tokens::new(text) {
            let token = token?;
            if token.text.len() > LEXEME_BYTES_MAX {
                continue;
            }
            let dictionary = self.dictionary(token.kind);
            if dictionary.is_some() {
                position += 1;
                crate::spend(STEPS_PER_WORD)?;
            }
            let lexeme = dictionary.and_then(|dictionary| dictionary.lexeme(token.text));
            see(AnalyzedToken {
                token,
                position,
                lexeme,
            })?;
        }
        Ok(position)
    }
}
