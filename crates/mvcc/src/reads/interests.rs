//! Lookup of watchers by key. Single keys are in a map. Ranges are in a balanced tree whose nodes know the
//! greatest end in their subtree. An event finds its `m` watched ranges among `n` in about `m · log n` steps,
//! however the ranges overlap.

// The functions move whole boxes and never need a node by value.
#![allow(clippy::unnecessary_box_returns)]

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::watching::WatchedKeys;

/// Map from watched keys and ranges to a value.
#[derive(Debug)]
pub struct Interests<T> {
    keys: BTreeMap<Arc<[u8]>, T>,
    ranges: Tree<T>,
    count: usize,
}

impl<T> Default for Interests<T> {
    fn default() -> Self {
        Self { keys: BTreeMap::new(), ranges: None, count: 0 }
    }
}

impl<T: Default> Interests<T> {
    /// Returns whether nothing is watched.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns the value of these keys, and inserts a default one if there is none.
    pub fn entry(&mut self, keys: &WatchedKeys) -> &mut T {
        match keys {
            WatchedKeys::One(key) => {
                let count = &mut self.count;
                self.keys.entry(key.clone()).or_insert_with(|| {
                    *count += 1;
                    T::default()
                })
            }
            WatchedKeys::Range(from, to) => {
                let range = KeyRange { from: from.clone(), to: to.clone() };
                if find(&mut self.ranges, &range).is_none() {
                    let node = Node::new(range.clone());
                    self.ranges = Some(insert(self.ranges.take(), node));
                    self.count += 1;
                }
                // The node exists now, so the call below inserts none.
                find_or_insert(&mut self.ranges, range)
            }
        }
    }

    /// Returns the value of these keys, if there is one.
    pub fn get_mut(&mut self, keys: &WatchedKeys) -> Option<&mut T> {
        match keys {
            WatchedKeys::One(key) => self.keys.get_mut(key),
            WatchedKeys::Range(from, to) => {
                find(&mut self.ranges, &KeyRange { from: from.clone(), to: to.clone() })
            }
        }
    }

    /// Removes these keys.
    pub fn remove(&mut self, keys: &WatchedKeys) {
        let removed = match keys {
            WatchedKeys::One(key) => self.keys.remove(key).is_some(),
            WatchedKeys::Range(from, to) => {
                let range = KeyRange { from: from.clone(), to: to.clone() };
                let (rest, removed) = remove(self.ranges.take(), &range);
                self.ranges = rest;
                removed
            }
        };
        self.count -= usize::from(removed);
    }

    /// Calls `visit` with the value of every key or range that contains `key`.
    pub fn visit(&mut self, key: &[u8], visit: &mut dyn FnMut(&mut T)) {
        if let Some(value) = self.keys.get_mut(key) {
            visit(value);
        }
        stab(&mut self.ranges, key, visit);
    }
}

/// An AVL tree of ranges. Its depth, and thus the depth of recursion, is at most 1.44 times the binary
/// logarithm of its size.
type Tree<T> = Option<Box<Node<T>>>;

/// A range of keys. Ranges are ordered by begin, then by end. A range without an end comes last.
#[derive(Clone, Debug, PartialEq, Eq)]
struct KeyRange {
    from: Arc<[u8]>,
    to: Option<Arc<[u8]>>,
}

#[derive(Debug)]
struct Node<T> {
    range: KeyRange,
    /// Greatest end in this subtree; `None` if a range has no end.
    reach: Option<Arc<[u8]>>,
    height: u8,
    left: Tree<T>,
    right: Tree<T>,
    value: T,
}

/// Compares two ends. `None`, which means no end, is the greatest.
fn compare_ends(a: Option<&Arc<[u8]>>, b: Option<&Arc<[u8]>>) -> Ordering {
    match (a, b) {
        (None, None) => Ordering::Equal,
        (None, Some(_)) => Ordering::Greater,
        (Some(_), None) => Ordering::Less,
        (Some(a), Some(b)) => a.cmp(b),
    }
}

impl KeyRange {
    fn compare(&self, other: &Self) -> Ordering {
        self.from.cmp(&other.from).then_with(|| compare_ends(self.to.as_ref(), other.to.as_ref()))
    }
}

impl<T: Default> Node<T> {
    fn new(range: KeyRange) -> Box<Self> {
        let reach = range.to.clone();
        Box::new(Self { range, reach, height: 1, left: None, right: None, value: T::default() })
    }
}

impl<T> Node<T> {
    fn update(&mut self) {
        self.height = 1 + height(self.left.as_deref()).max(height(self.right.as_deref()));
        let mut reach = self.range.to.as_ref();
        for child in [&self.left, &self.right].into_iter().flatten() {
            if compare_ends(child.reach.as_ref(), reach).is_gt() {
                reach = child.reach.as_ref();
            }
        }
        self.reach = reach.cloned();
    }
}

fn height<T>(tree: Option<&Node<T>>) -> u8 {
    tree.map_or(0, |node| node.height)
}

fn rotate_right<T>(mut node: Box<Node<T>>) -> Box<Node<T>> {
    let Some(mut top) = node.left.take() else { return node };
    node.left = top.right.take();
    node.update();
    top.right = Some(node);
    top.update();
    top
}

fn rotate_left<T>(mut node: Box<Node<T>>) -> Box<Node<T>> {
    let Some(mut top) = node.right.take() else { return node };
    node.right = top.left.take();
    node.update();
    top.left = Some(node);
    top.update();
    top
}

/// Rebalances a node whose children differ in height by two at most, so that they differ by one at most.
fn balance<T>(mut node: Box<Node<T>>) -> Box<Node<T>> {
    node.update();
    let (left, right) = (height(node.left.as_deref()), height(node.right.as_deref()));
    if left > right + 1 {
        node.left = node.left.map(|child| {
            if height(child.left.as_deref()) < height(child.right.as_deref()) {
                rotate_left(child)
            } else {
                child
            }
        });
        rotate_right(node)
    } else if right > left + 1 {
        node.right = node.right.map(|child| {
            if height(child.right.as_deref()) < height(child.left.as_deref()) {
                rotate_right(child)
            } else {
                child
            }
        });
        rotate_left(node)
    } else {
        node
    }
}

fn insert<T>(tree: Tree<T>, new: Box<Node<T>>) -> Box<Node<T>> {
    let Some(mut node) = tree else { return new };
    match new.range.compare(&node.range) {
        Ordering::Less => node.left = Some(insert(node.left.take(), new)),
        _ => node.right = Some(insert(node.right.take(), new)),
    }
    balance(node)
}

/// Removes `range`. Returns the remaining tree, and whether `range` was found.
fn remove<T>(tree: Tree<T>, range: &KeyRange) -> (Tree<T>, bool) {
    let Some(mut node) = tree else { return (None, false) };
    let side = match range.compare(&node.range) {
        Ordering::Less => &mut node.left,
        Ordering::Greater => &mut node.right,
        Ordering::Equal => {
            return (
                match (node.left.take(), node.right.take()) {
                    (None, child) | (child, None) => child,
                    (left, Some(right)) => {
                        let (rest, mut first) = take_first(right);
                        (first.left, first.right) = (left, rest);
                        Some(balance(first))
                    }
                },
                true,
            );
        }
    };
    let (rest, removed) = remove(side.take(), range);
    *side = rest;
    (Some(balance(node)), removed)
}

/// Removes the first node. Returns the remaining tree and that node.
fn take_first<T>(mut node: Box<Node<T>>) -> (Tree<T>, Box<Node<T>>) {
    match node.left.take() {
        None => (node.right.take(), node),
        Some(left) => {
            let (rest, first) = take_first(left);
            node.left = rest;
            (Some(balance(node)), first)
        }
    }
}

fn find<'a, T>(tree: &'a mut Tree<T>, range: &KeyRange) -> Option<&'a mut T> {
    let node = tree.as_mut()?;
    match range.compare(&node.range) {
        Ordering::Less => find(&mut node.left, range),
        Ordering::Greater => find(&mut node.right, range),
        Ordering::Equal => Some(&mut node.value),
    }
}

/// Returns the value of `range`, and inserts a leaf if there is none. The tree stays ordered.
fn find_or_insert<T: Default>(tree: &mut Tree<T>, range: KeyRange) -> &mut T {
    let node = tree.get_or_insert_with(|| Node::new(range.clone()));
    match range.compare(&node.range) {
        Ordering::Less => find_or_insert(&mut node.left, range),
        Ordering::Greater => find_or_insert(&mut node.right, range),
        Ordering::Equal => &mut node.value,
    }
}

fn stab<T>(tree: &mut Tree<T>, key: &[u8], visit: &mut dyn FnMut(&mut T)) {
    let Some(node) = tree else { return };
    if node.reach.as_ref().is_some_and(|reach| **reach <= *key) {
        return;
    }
    stab(&mut node.left, key, visit);
    if *node.range.from <= *key {
        if node.range.to.as_ref().is_none_or(|to| *key < **to) {
            visit(&mut node.value);
        }
        stab(&mut node.right, key, visit);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn depth<T>(tree: Option<&Node<T>>) -> usize {
        tree.map_or(0, |node| 1 + depth(node.left.as_deref()).max(depth(node.right.as_deref())))
    }

    #[test]
    fn ranges_that_come_in_order_make_no_deep_tree_and_few_are_looked_at() {
        let mut interests: Interests<u32> = Interests::default();
        for n in 0..10_000_u32 {
            let keys = WatchedKeys::new(format!("{n:05}/").as_bytes(), format!("{n:05}0").as_bytes());
            *interests.entry(&keys.unwrap()) = n;
        }
        assert!(depth(interests.ranges.as_deref()) <= 20);
        let mut found = Vec::new();
        interests.visit(b"04711/x", &mut |n| found.push(*n));
        assert_eq!(found, [4_711]);
    }

    fn keys() -> impl Strategy<Value = WatchedKeys> {
        (0..12_u8, 0..14_u8).prop_map(|(key, end)| {
            let end = if end == 13 {
                vec![0]
            } else if end == 12 {
                vec![]
            } else {
                vec![end + 1]
            };
            WatchedKeys::new(&[key + 1], &end).unwrap_or_else(|_| WatchedKeys::new(&[key + 1], &[]).unwrap())
        })
    }

    proptest! {
        #[test]
        fn a_key_finds_what_contains_it(steps in prop::collection::vec((keys(), any::<bool>()), 0..80)) {
            let mut interests: Interests<Option<WatchedKeys>> = Interests::default();
            let mut model = std::collections::BTreeSet::new();
            for (keys, add) in steps {
                if add {
                    *interests.entry(&keys) = Some(keys.clone());
                    model.insert(keys);
                } else {
                    interests.remove(&keys);
                    prop_assert!(interests.get_mut(&keys).is_none());
                    model.remove(&keys);
                }
                prop_assert_eq!(interests.is_empty(), model.is_empty());
                for key in 0..16_u8 {
                    let mut found = Vec::new();
                    interests.visit(&[key], &mut |keys| found.extend(keys.clone()));
                    found.sort();
                    let expected: Vec<_> = model.iter().filter(|keys| keys.contains(&[key])).cloned().collect();
                    prop_assert_eq!(&found, &expected);
                }
                prop_assert!(depth(interests.ranges.as_deref()) <= 10);
            }
        }
    }
}
