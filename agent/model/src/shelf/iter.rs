//! Entries in order.

use std::slice;
use std::sync::Arc;

use super::node::{Child, Node, child_of};

/// The rest of a leaf, and of every branch above it, innermost last.
pub(super) struct Iter<'a, K, V> {
    entries: slice::Iter<'a, (K, Arc<V>)>,
    above: Vec<slice::Iter<'a, Child<K, V>>>,
}

impl<'a, K: Ord, V> Iter<'a, K, V> {
    pub(super) fn new(root: &'a Node<K, V>) -> Self {
        let mut iter = Iter { entries: [].iter(), above: Vec::new() };
        iter.descend(root);
        iter
    }

    /// From the entry with this key, or the next, on.
    pub(super) fn from(root: &'a Node<K, V>, first: &K) -> Self {
        let (mut node, mut above) = (root, Vec::new());
        loop {
            match node {
                Node::Branch(children) => {
                    let at = child_of(children, first);
                    above.push(children[at + 1..].iter());
                    node = &children[at].1;
                }
                Node::Leaf(entries) => {
                    let at = entries.partition_point(|(key, _)| key < first);
                    return Iter { entries: entries[at..].iter(), above };
                }
            }
        }
    }

    fn descend(&mut self, mut node: &'a Node<K, V>) {
        loop {
            match node {
                Node::Leaf(entries) => return self.entries = entries.iter(),
                Node::Branch(children) => {
                    let mut children = children.iter();
                    let Some((_, first)) = children.next() else { return };
                    self.above.push(children);
                    node = first;
                }
            }
        }
    }
}

impl<'a, K: Ord, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a Arc<V>);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((key, value)) = self.entries.next() {
                return Some((key, value));
            }
            match self.above.last_mut()?.next() {
                Some((_, child)) => self.descend(child),
                None => drop(self.above.pop()),
            }
        }
    }
}

impl<K, V> Clone for Iter<'_, K, V> {
    fn clone(&self) -> Self {
        Iter { entries: self.entries.clone(), above: self.above.clone() }
    }
}
