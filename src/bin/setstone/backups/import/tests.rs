use super::{Parser, stage};

const A: &str = r#"{"key":"a}\\","value":"\"[ä😀\u0000"}"#;
const B: &str = r#"{"value":"","key_hex":"fF00"}"#;

fn refusal(input: impl AsRef<[u8]>) -> String {
    stage(input.as_ref()).err().unwrap().to_string()
}

fn utf16(text: &str) -> [Vec<u8>; 2] {
    [u16::to_le_bytes, u16::to_be_bytes].map(|unit| text.encode_utf16().flat_map(unit).collect())
}

fn encodings(text: &str) -> [Vec<u8>; 3] {
    let [little, big] = utf16(&format!("\u{feff}{text}"));
    [text.into(), little, big]
}

#[test]
fn every_layout_and_encoding_gives_the_same_keys() {
    let expected = [(b"a}\\".to_vec(), "\"[ä😀\0".as_bytes().to_vec()), (vec![0xff, 0], Vec::new())];
    for text in [
        format!("{A}\n{B}"),
        format!("\u{feff}{A}\r\n\r\n\u{feff}{B}\r\n"),
        format!("[{A},{B}]"),
        format!("[] [{A}]\n[{B}]"),
        format!("\u{feff}[\n{A},{B}\n]\n").replace(',', ",\n\t "),
    ] {
        for input in encodings(&text) {
            let pairs = stage(input.as_slice()).unwrap().pairs().map(Result::unwrap);
            assert_eq!(
                pairs.map(|pair| (pair.key.to_vec(), pair.value.to_vec())).collect::<Vec<_>>(),
                expected,
                "{text}"
            );
        }
    }
    for input in ["", "\n", "\u{feff}", "[]"].into_iter().flat_map(encodings) {
        assert_eq!(stage(input.as_slice()).unwrap().pairs().count(), 0);
    }
}

#[test]
fn a_bad_line_is_named_with_its_reason() {
    for (line, reason) in [
        (r#"{"key":"k"}"#, "no `value`"),
        (r#"{"key":"k","value":null}"#, "no `value`"),
        (r#"{"value":""}"#, "no `key`"),
        (r#"{"key":"","value":""}"#, "key is empty"),
        (r#"{"key":"k","value":7}"#, "expected a string"),
        (r#"{"key":"k","value":{"a":1}}"#, "expected a string"),
        (r#"{"key":"k","value":"","value":""}"#, "duplicate field"),
        (r#"{"key":"k","value":"","value_hex":""}"#, "both"),
        (r#"{"key":"k","value_hex":"f"}"#, "pairs of hexadecimal"),
        (r#"{"key":"k","value":"\ud800"}"#, "escape"),
        (r#"{"key":"k","value":"v"#, "control character"),
        (r#"{"key":"k","value":"v""#, "expected `,` or `}`"),
        (r#"{"key":"k","flags":0,"value":"dg=="}"#, "Base64"),
        (r#"{"key":"aw==","create_revision":2,"value":"dg=="}"#, "setstone export"),
        (r#"{"header":{"revision":2},"kvs":[]}"#, "setstone export"),
        (r#"{"incomplete":""}"#, "export the keys again"),
        (r#"{"key_hex":"617d5c","value":""}"#, "already on line 1"),
        ("[[[[", "expected an object"),
        ("<<<<<<< HEAD", "expected an object"),
    ] {
        for text in encodings(&format!("{A}\r\n\n{line}\n{B}\n")).map(refusal) {
            assert!(text.starts_with("line 3: ") && text.contains(reason), "{line}: {text}");
        }
    }
    assert!(refusal(format!("[{A},{{}}]")).starts_with("line 1, object 2: "));
    assert!(refusal(b"\n\n{\"key\":\"\xe4\"}").starts_with("line 3: the text is not UTF-8"));
    for text in utf16(A).map(refusal) {
        assert!(text.contains("UTF-16 without a byte order mark"), "{text}");
    }
    assert!(refusal(b"\xff\xfe\x00\xd8a\x00").contains("UTF-16"));
}

#[test]
fn an_array_or_object_that_is_cut_anywhere_is_refused() {
    for input in [A, &format!("[{A},{B}]")].into_iter().flat_map(encodings) {
        // A byte order mark alone is an empty file.
        for end in (1..input.len()).filter(|end| !matches!(input[..*end], [0xff, 0xfe] | [0xfe, 0xff])) {
            assert!(refusal(&input[..end]).starts_with("line 1"));
        }
    }
}

#[test]
fn endless_input_is_refused() {
    let endless = std::io::Read::chain(&b"{\"key\":\""[..], std::io::repeat(b'a'));
    let error = Parser::new(endless, 100).next_pair().unwrap_err();
    assert!(error.to_string().contains("limit of 100 bytes"), "{error}");
    assert!(stage(std::io::repeat(0)).is_err());
}
