//! The kinds of tokens, with the numbers and names that `ts_token_type` lists.

macro_rules! kinds {
    ($($kind:ident $alias:literal $description:literal)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum TokenKind {
            $(#[doc = $description] $kind),*
        }

        const KINDS: &[(TokenKind, &str, &str)] = &[$((TokenKind::$kind, $alias, $description)),*];
    };
}

kinds! {
    AsciiWord "asciiword" "Word, all ASCII"
    Word "word" "Word, all letters"
    NumericWord "numword" "Word, letters and digits"
    Email "email" "Email address"
    Url "url" "URL"
    Host "host" "Host"
    Scientific "sfloat" "Scientific notation"
    Version "version" "Version number"
    NumericPart "hword_numpart" "Hyphenated word part, letters and digits"
    Part "hword_part" "Hyphenated word part, all letters"
    AsciiPart "hword_asciipart" "Hyphenated word part, all ASCII"
    Blank "blank" "Space symbols"
    Tag "tag" "XML tag"
    Protocol "protocol" "Protocol head"
    NumericHyphenated "numhword" "Hyphenated word, letters and digits"
    AsciiHyphenated "asciihword" "Hyphenated word, all ASCII"
    Hyphenated "hword" "Hyphenated word, all letters"
    UrlPath "url_path" "URL path"
    File "file" "File or path name"
    Decimal "float" "Decimal notation"
    Integer "int" "Signed integer"
    UnsignedInteger "uint" "Unsigned integer"
    Entity "entity" "XML entity"
}

impl TokenKind {
    pub const COUNT: usize = KINDS.len();

    pub fn all() -> impl Iterator<Item = TokenKind> {
        KINDS.iter().map(|(kind, ..)| *kind)
    }

    pub fn number(self) -> i32 {
        self as i32 + 1
    }

    pub fn alias(self) -> &'static str {
        KINDS[self as usize].1
    }

    pub fn description(self) -> &'static str {
        KINDS[self as usize].2
    }

    /// Whether it is a whole hyphenated word, whose parts follow.
    pub(crate) fn is_hyphenated(self) -> bool {
        matches!(
            self,
            TokenKind::AsciiHyphenated | TokenKind::Hyphenated | TokenKind::NumericHyphenated
        )
    }
}
