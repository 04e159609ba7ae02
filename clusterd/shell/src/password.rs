//! Finds the password of a role where psql takes it from, and recognizes passwords in statements. There is
//! no flag for one, because other users of the machine could see that.

use crate::error::tell;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

/// The connection parameters that a line of the password file must match.
pub struct Login<'a> {
    pub host: &'a str,
    pub port: u16,
    pub database: &'a str,
    pub user: &'a str,
}

/// PGPASSWORD, or what the password file says: PGPASSFILE, or `~/.pgpass`.
///
/// # Errors
/// If the file cannot be read.
pub fn find(login: &Login<'_>) -> io::Result<Option<String>> {
    if let Ok(password) = std::env::var("PGPASSWORD") {
        return Ok(Some(password));
    }
    let said = std::env::var_os("PGPASSFILE").map(PathBuf::from);
    let usual = || Some(PathBuf::from(std::env::var_os("HOME")?).join(".pgpass"));
    let Some(path) = said.or_else(usual).filter(|path| path.is_file()) else {
        return Ok(None);
    };
    let reading = |error| {
        let path = path.display();
        io::Error::other(format!("reading the password file {path}: {error}"))
    };
    let mode = path.metadata().map_err(reading)?.permissions().mode();
    if mode & 0o077 != 0 {
        tell(format_args!(
            "clusterd: the password file {} is ignored, because others may read it: chmod 0600 it",
            path.display()
        ));
        return Ok(None);
    }
    let text = std::fs::read_to_string(&path).map_err(reading)?;
    Ok(text.lines().find_map(|line| password_in(line, login)))
}

/// The password in a line `host:port:database:user:password`, if the line is for this login. `*`
/// stands for everything, and a backslash precedes a colon or backslash of a value.
fn password_in(line: &str, login: &Login<'_>) -> Option<String> {
    if line.starts_with('#') {
        return None;
    }
    let (port, mut rest) = (login.port.to_string(), line);
    for wanted in [login.host, &port, login.database, login.user] {
        let (value, after) = value(rest);
        if after.is_empty() || (&rest[..rest.len() - after.len()] != "*:" && value != wanted) {
            return None;
        }
        rest = after;
    }
    let (password, _) = value(rest);
    Some(password).filter(|password| !password.is_empty())
}

/// The value before the next colon, and what follows that.
fn value(line: &str) -> (String, &str) {
    let (mut value, mut chars) = (String::new(), line.chars());
    while let Some(char) = chars.next() {
        match char {
            ':' => break,
            '\\' => value.extend(chars.next()),
            other => value.push(other),
        }
    }
    (value, chars.as_str())
}

/// Whether a statement or a command may contain a password.
///
/// The text is not parsed, because a statement with a typing mistake has its password, too. Such a
/// statement has a quote, and a telling word or a URL with a login.
pub(crate) fn may_be_in(text: &str) -> bool {
    const WORDS: [&str; 8] = [
        "passw",
        "pasw",
        "secret",
        "crypt",
        "token",
        "authorization",
        "identified",
        "access key",
    ];
    let text = text.to_lowercase();
    let words: Vec<&str> = text.split_whitespace().take(2).collect();
    let is_about_role = matches!(words[..], ["create" | "alter", "role" | "user"]);
    let has_word = WORDS.iter().any(|word| text.contains(word));
    let has_login = text.contains("://") && text.contains('@');
    has_login
        || (has_word || is_about_role) && text.contains(['\'', '"', '$', '='])
        || has_word && is_about_role
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_with_passwords_are_recognized() {
        for (text, expected) in [
            ("ALTER ROLE a\nPASSWORD 'x';", true),
            ("alter role a password x;", true),
            ("create user a pasword $$x$$;", true),
            ("create secret s as 'x';", true),
            ("\\c postgres://a:x@h/d", true),
            ("select password from accounts;", false),
            ("create role a;", false),
            ("insert into t values ('x');", false),
        ] {
            assert_eq!(may_be_in(text), expected, "{text}");
        }
    }

    #[test]
    fn the_first_line_that_fits_has_the_password() {
        let login = Login {
            host: "::1",
            port: 6875,
            database: "clusterd",
            user: "a:b",
        };
        for (line, password) in [
            (r"\:\:1:6875:clusterd:a\:b:se\\c\:ret", Some(r"se\c:ret")),
            ("*:*:*:*:x", Some("x")),
            ("*:*:*:*:x:more", Some("x")),
            (r"\*:*:*:*:x", None),
            ("*:*:*:clusterd:x", None),
            ("*:6876:*:*:x", None),
            ("#*:*:*:*:x", None),
            ("*:*:*:*:", None),
            ("*:*:*", None),
            ("", None),
        ] {
            assert_eq!(password_in(line, &login).as_deref(), password, "{line}");
        }
    }
}
