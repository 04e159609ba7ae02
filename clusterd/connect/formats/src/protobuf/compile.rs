//! Compiles `.proto` texts from a registry. It opens no files.

use std::collections::BTreeMap;

use prost_reflect::FileDescriptor;
use protox::file::{File, FileResolver, GoogleFileResolver};

use super::built_in::{self, META};
use crate::error::excerpt;
use crate::value::deeper;
use crate::{Error, Registered};

/// The name of the schema itself, which a registry does not keep.
const MAIN: &str = "registered-schema.proto";

/// Whether the schema needs none of what feature level 2 has added: Google's common types, and
/// Confluent's options without an import.
pub fn is_protobuf_of_level_1(schema: &Registered) -> bool {
    let is_added = |name: &str| {
        let mut given = schema.references.iter();
        name.starts_with("google/type/") && !given.any(|(given, _)| given == name)
    };
    let file = texts(schema).ok().and_then(|texts| open(texts).ok());
    file.is_some_and(|file| !file.parent_pool().files().any(|file| is_added(file.name())))
}

pub(super) fn compile(schema: &Registered) -> Result<FileDescriptor, Error> {
    let texts = texts(schema)?;
    // A schema may define the options itself, so the import is added only if it fails without.
    let with_imports = texts
        .iter()
        .map(|(name, text)| (name.clone(), with_meta(name, text)));
    let file = open(texts.clone()).or_else(|_| open(with_imports.collect()));
    file.map_err(|error| {
        let message = excerpt(&error.to_string());
        Error::new(format!("invalid Protobuf schema: {message}"))
    })
}

/// The schema and its references, by the names of their files.
fn texts(schema: &Registered) -> Result<BTreeMap<String, String>, Error> {
    schema.check_size()?;
    let references = (schema.references.iter()).map(|(name, text)| (name.as_str(), text.as_str()));
    let mut texts = BTreeMap::new();
    for (name, text) in references.chain([(MAIN, &*schema.text)]) {
        check_nesting(text)?;
        texts.insert(name.to_owned(), text.to_owned());
    }
    Ok(texts)
}

fn open(texts: BTreeMap<String, String>) -> Result<FileDescriptor, protox::Error> {
    let mut compiler = protox::Compiler::with_file_resolver(Texts(texts));
    compiler.include_imports(true).include_source_info(false);
    compiler.open_file(MAIN)?;
    let file = compiler.descriptor_pool().get_file_by_name(MAIN);
    Ok(file.expect("it was compiled"))
}

/// Confluent's converter uses options such as `confluent.field_meta` without importing them. An
/// import may be the last statement.
fn with_meta(name: &str, text: &str) -> String {
    let imports_it = |file: File| {
        file.file_descriptor_proto()
            .dependency
            .iter()
            .any(|name| name == META)
    };
    if name != META
        && text.contains("_meta")
        && !File::from_source(name, text).is_ok_and(imports_it)
    {
        format!("{text}\n{}", built_in::import(META))
    } else {
        text.to_owned()
    }
}

struct Texts(BTreeMap<String, String>);

impl FileResolver for Texts {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        match (self.0.get(name), built_in::text(name)) {
            (Some(text), _) => File::from_source(name, text),
            (None, Some(text)) => File::from_source(name, &text),
            (None, None) => GoogleFileResolver::new().open_file(name),
        }
    }
}

/// The compiler calls itself for each level in the value of an option.
fn check_nesting(text: &str) -> Result<(), Error> {
    let mut rest = text.as_bytes();
    let mut depth = 0;
    while let Some((&byte, behind)) = rest.split_first() {
        rest = match (byte, behind) {
            (b'/', [b'/', inside @ ..]) | (b'#', inside) => skip_to(inside, b"\n", false),
            (b'/', [b'*', inside @ ..]) => skip_to(inside, b"*/", false),
            (b'"' | b'\'', inside) => skip_to(inside, &[byte], true),
            _ => behind,
        };
        match byte {
            b'{' | b'<' | b'[' => depth = deeper(depth)?,
            b'}' | b'>' | b']' => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    Ok(())
}

/// The text after the end of a comment or a string.
fn skip_to<'a>(mut text: &'a [u8], end: &[u8], has_escapes: bool) -> &'a [u8] {
    loop {
        if let Some(behind) = text.strip_prefix(end) {
            return behind;
        }
        text = match text {
            [b'\\', _, behind @ ..] if has_escapes => behind,
            [_, behind @ ..] => behind,
            [] => return text,
        };
    }
}
