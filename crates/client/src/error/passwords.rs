//! Removes secrets, such as the passwords of URLs, from texts that people and logs get.

/// Maximum length of an error that may quote a file or the answer of a server, in bytes. It fills a terminal.
const QUOTING_ERROR_BYTES: usize = 4 << 10;
/// Stands for a password, as in Go's `URL.Redacted`.
const HIDDEN: &str = "xxxxx";

/// Returns a message without private keys, and without the passwords of the URLs in it.
pub fn without_passwords(message: &str) -> String {
    without_private_keys(message).split_inclusive(char::is_whitespace).map(urls_without_passwords).collect()
}

/// Returns a message without its middle if it is too long. Its start names the source, and its end the reason.
pub fn shortened(message: &str) -> String {
    const HALF: usize = QUOTING_ERROR_BYTES / 2;
    if message.len() <= 2 * HALF {
        return message.to_owned();
    }
    // First, because a part of a URL is not recognized as one.
    let message = without_passwords(message);
    let (start, rest) = message.split_at(message.floor_char_boundary(HALF));
    let (_, end) = rest.split_at(rest.ceil_char_boundary(rest.len().saturating_sub(HALF)));
    format!("{start} […] {end}")
}

/// Returns whether a text has a private key of age, or one in PEM.
pub fn has_private_key(text: &str) -> bool {
    without_private_keys(text) != text
}

fn without_private_keys(text: &str) -> String {
    let age_key = |rest: &str| {
        let (word, _) =
            rest.split_once(|c: char| !c.is_ascii_alphanumeric() && c != '-').unwrap_or((rest, ""));
        // Bech32 puts a 1 before the data. Without it, the text is a name, such as that of a folder.
        let data = word.strip_prefix("PQ-").or(word.strip_prefix("pq-")).unwrap_or(word);
        if data.starts_with('1') && data.len() > 2 { word.len() } else { 0 }
    };
    let text = hide_after(text, "AGE-SECRET-KEY-", age_key);
    let mut blocks = text.split("-----BEGIN");
    let mut shown = blocks.next().unwrap_or_default().to_owned();
    for block in blocks {
        // A key that was cut lacks its last line.
        let (key, rest) = block.split_at(block.find("-----END").unwrap_or(block.len()));
        shown.extend(["-----BEGIN", &hide_after(key, "PRIVATE KEY-----", str::len), rest]);
    }
    shown
}

/// Hides what follows each `mark`, which may be in either case. `length` returns how many bytes of the rest are secret.
fn hide_after(mut text: &str, mark: &str, length: impl Fn(&str) -> usize) -> String {
    let (mut shown, upper) = (String::new(), text.to_ascii_uppercase());
    while let Some(at) = upper.split_at(upper.len() - text.len()).1.find(mark) {
        let (start, rest) = text.split_at(at + mark.len());
        let (secret, rest) = rest.split_at(length(rest));
        shown.extend([start, if secret.is_empty() { "" } else { HIDDEN }]);
        text = rest;
    }
    shown + text
}

/// Returns a URL, or a list of them, without passwords and signatures. The URLs may be invalid and may lack their
/// scheme: people paste passwords that contain `/`, `@`, commas or spaces without encoding them.
pub fn urls_without_passwords(urls: &str) -> String {
    without_signatures(&urls.split("://").map(without_password).collect::<Vec<_>>().join("://"))
}

/// What stands before a parameter in the query of a URL, or in a connection string of Azure.
const SEPARATORS: [char; 3] = ['?', '&', ';'];

/// Returns whether a parameter of this name grants access.
fn is_secret(name: &str) -> bool {
    ["sig", "signature", "token", "accountkey"].iter().any(|end| name.to_ascii_lowercase().ends_with(end))
}

/// Returns whether a URL has a parameter that grants access.
pub fn has_signature(url: &str) -> bool {
    url.split(SEPARATORS).skip(1).filter_map(|part| part.split_once('=')).any(|(name, _)| is_secret(name))
}

fn without_signatures(text: &str) -> String {
    let hide = |(index, part): (usize, &str)| match part.split_once('=') {
        Some((name, value)) if index > 0 && is_secret(name) => {
            let rest = value.trim_start_matches(|c| !SEPARATORS.contains(&c) && !"\"' \n".contains(c));
            format!("{name}={HIDDEN}{rest}")
        }
        _ => part.to_owned(),
    };
    text.split_inclusive(SEPARATORS).enumerate().map(hide).collect()
}

/// Returns the error of a parser up to where it quotes its input, as a string or as a list of bytes.
pub fn without_quotation(error: &str) -> &str {
    error.split(['"', '[']).next().unwrap_or_default().trim_end_matches([' ', ':'])
}

/// Takes the part of a URL after its scheme.
fn without_password(rest: &str) -> String {
    let Some((credentials, host)) = rest.rsplit_once('@') else { return rest.to_owned() };
    let Some((user, password)) = credentials.split_once(':') else { return rest.to_owned() };
    let is_port = |text: &str| text.parse::<u16>().is_ok();
    // In these, the `@` belongs to the path or the query.
    let has_path = user.contains(['/', '?', '['])
        || password.split_once(['/', '?']).is_some_and(|(before, _)| is_port(before));
    if has_path { rest.to_owned() } else { format!("{user}:{HIDDEN}@{host}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn private_keys_are_hidden_and_nothing_else() {
        for (text, shown) in [
            (
                "ü 'AGE-SECRET-KEY-1AB' or age-secret-key-pq-1cd:2",
                "ü 'AGE-SECRET-KEY-xxxxx' or age-secret-key-xxxxx:2",
            ),
            (
                "'-----BEGIN EC PRIVATE KEY-----\nMH c+\n-----END EC PRIVATE KEY-----' is",
                "'-----BEGIN EC PRIVATE KEY-----xxxxx-----END EC PRIVATE KEY-----' is",
            ),
            ("-----BEGIN PRIVATE KEY-----\\nMHc…", "-----BEGIN PRIVATE KEY-----xxxxx"),
        ] {
            assert_eq!(without_passwords(text), shown);
        }
        for text in [
            "begins with AGE-SECRET-KEY-.",
            "s3://age-secret-key-backups",
            "age-secret-key-1/a",
            "-----BEGIN CERTIFICATE-----\nMII\n-----END CERTIFICATE-----",
        ] {
            assert!(!has_private_key(text), "{text}");
        }
    }

    #[test]
    fn passwords_are_hidden_and_nothing_else() {
        for (text, shown) in [
            ("cannot read https://u:p@h/x: refused", "cannot read https://u:xxxxx@h/x: refused"),
            ("s3://KEY:a/b+c@d#e?f@bucket/x", "s3://KEY:xxxxx@bucket/x"),
            ("http://a:1,http://u:p,q@b:2,http://:r@c:3", "http://a:1,http://u:xxxxx@b:2,http://:xxxxx@c:3"),
            (
                "'https://h/x?sv=1&sig=a%2F&X-Amz-Signature=b' is",
                "'https://h/x?sv=1&sig=xxxxx&X-Amz-Signature=xxxxx' is",
            ),
            ("AccountName=a;AccountKey=eA==;b", "AccountName=a;AccountKey=xxxxx;b"),
            ("endpoint \"u:p@h:1\"", "endpoint \"u:xxxxx@h:1\""),
        ] {
            assert_eq!(without_passwords(text), shown);
        }
        assert_eq!(urls_without_passwords("http://u:p q@h"), "http://u:xxxxx@h");
        for text in
            ["", "a: b@c", "https://h:9000/x?to=a@b", "https://[::1]:1/a@b", "s3://b/12:30@x", "http://u@h:1"]
        {
            assert_eq!(without_passwords(text), text);
        }
    }
}
