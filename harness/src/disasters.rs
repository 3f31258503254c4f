//! The commands of `docs/disasters.md`.

use std::collections::BTreeMap;

/// Returns the blocks of commands of each section of the page.
pub fn sections() -> BTreeMap<&'static str, Vec<String>> {
    let blocks = |text: &str| {
        let fenced = text.split("```").skip(1).step_by(2);
        fenced.map(|block| block.strip_prefix("sh\n").expect("a shell block").trim().to_owned()).collect()
    };
    let sections = include_str!("../../docs/disasters.md").split("\n## ").skip(1);
    sections
        .map(|section| section.split_once('\n').unwrap())
        .map(|(title, text)| (title, blocks(text)))
        .collect()
}

/// Returns all blocks of a section, so that a test cannot miss a new one.
pub fn blocks<const N: usize>(title: &str) -> [String; N] {
    sections()[title].clone().try_into().expect("the page has other commands than the test")
}
