//! Compiles `.proto` texts from a registry. It opens no files.

use std::collections::BTreeMap;

use prost_reflect::FileDescriptor;
use protox::file::{File, FileResolver, GoogleFileResolver};

use crate::error::excerpt;
use crate::value::deeper;
use crate::{Error, Registered};

/// The name of the schema itself, which a registry does not keep.
const MAIN: &str = "registered-schema.proto";

/// Files that Confluent's registry lets schemas import without a reference.
const BUILT_IN: [(&str, &str); 2] = [
    (
        "confluent/meta.proto",
        r#"syntax = "proto3"; package confluent; import "google/protobuf/descriptor.proto";
        message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3; }
        extend google.protobuf.FileOptions { Meta file_meta = 1088; }
        extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
        extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
        extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
        extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }"#,
    ),
    (
        "confluent/type/decimal.proto",
        r#"syntax = "proto3"; package confluent.type;
        message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }"#,
    ),
];

pub(super) fn compile(schema: &Registered) -> Result<FileDescriptor, Error> {
    schema.check_size()?;
    let references = (schema.references.iter()).map(|(name, text)| (name.as_str(), text.as_str()));
    let mut texts = BTreeMap::new();
    for (name, text) in (BUILT_IN.into_iter().chain(references)).chain([(MAIN, &*schema.text)]) {
        check_nesting(text)?;
        texts.insert(name.to_owned(), text.to_owned());
    }
    let mut compiler = protox::Compiler::with_file_resolver(Texts(texts));
    compiler.include_imports(true).include_source_info(false);
    compiler.open_file(MAIN).map_err(|error| {
        let message = excerpt(&error.to_string());
        Error::new(format!("invalid Protobuf schema: {message}"))
    })?;
    let file = compiler.descriptor_pool().get_file_by_name(MAIN);
    Ok(file.expect("it was compiled"))
}

struct Texts(BTreeMap<String, String>);

impl FileResolver for Texts {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        match self.0.get(name) {
            Some(text) => File::from_source(name, text),
            None => GoogleFileResolver::new().open_file(name),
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

/// What follows the end of a comment or a string.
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
