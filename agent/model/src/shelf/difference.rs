//! What two trees do not share: both are walked at once, and a tree that is in both is skipped whole.

use std::cmp::Ordering;
use std::slice;
use std::sync::Arc;

use super::node::Node;

pub(super) struct Difference<'a, K, V> {
    one: Cursor<'a, K, V>,
    other: Cursor<'a, K, V>,
}

impl<'a, K, V> Difference<'a, K, V> {
    pub(super) fn between(one: &'a Arc<Node<K, V>>, other: &'a Arc<Node<K, V>>) -> Self {
        let at = |root| Cursor { root: Some(root), above: Vec::new() };
        Difference { one: at(one), other: at(other) }
    }
}

/// Before a tree or an entry; trees are entered only if need be.
struct Cursor<'a, K, V> {
    /// All of it: nothing was looked at yet.
    root: Option<&'a Arc<Node<K, V>>>,
    /// The rest of each node that was entered, innermost last. Only the innermost may be empty.
    above: Vec<Rest<'a, K, V>>,
}

enum Rest<'a, K, V> {
    Trees(slice::Iter<'a, (K, Arc<Node<K, V>>)>),
    Entries(slice::Iter<'a, (K, Arc<V>)>),
}

enum Head<'a, K, V> {
    Tree(&'a Arc<Node<K, V>>),
    Entry(&'a (K, Arc<V>)),
}

impl<'a, K: Ord, V> Cursor<'a, K, V> {
    fn head(&mut self) -> Option<Head<'a, K, V>> {
        if let Some(root) = self.root {
            return Some(Head::Tree(root));
        }
        loop {
            let head = match self.above.last()? {
                Rest::Trees(trees) => trees.as_slice().first().map(|(_, tree)| Head::Tree(tree)),
                Rest::Entries(entries) => entries.as_slice().first().map(Head::Entry),
            };
            if head.is_some() {
                return head;
            }
            self.above.pop();
        }
    }

    fn skip(&mut self) {
        if self.root.take().is_some() {
            return;
        }
        match self.above.last_mut() {
            Some(Rest::Trees(trees)) => drop(trees.next()),
            Some(Rest::Entries(entries)) => {
                entries.next();
            }
            None => {}
        }
    }

    fn enter(&mut self, tree: &'a Arc<Node<K, V>>) {
        self.skip();
        self.above.push(match tree.as_ref() {
            Node::Leaf(entries) => Rest::Entries(entries.iter()),
            Node::Branch(children) => Rest::Trees(children.iter()),
        });
    }
}

impl<'a, K, V> Head<'a, K, V> {
    /// None for a tree without entries.
    fn first_key(&self) -> Option<&'a K> {
        let mut tree: &'a Node<K, V> = match *self {
            Head::Entry((key, _)) => return Some(key),
            Head::Tree(tree) => tree.as_ref(),
        };
        loop {
            match tree {
                Node::Leaf(entries) => return entries.first().map(|(key, _)| key),
                Node::Branch(children) => tree = &children.first()?.1,
            }
        }
    }
}

impl<'a, K: Ord, V: PartialEq> Iterator for Difference<'a, K, V> {
    type Item = &'a K;

    fn next(&mut self) -> Option<&'a K> {
        loop {
            let (one, other) = (self.one.head(), self.other.head());
            if let (Some(Head::Tree(a)), Some(Head::Tree(b))) = (&one, &other)
                && Arc::ptr_eq(a, b)
            {
                self.one.skip();
                self.other.skip();
                continue;
            }
            let keys = (one.as_ref().and_then(Head::first_key), other.as_ref().and_then(Head::first_key));
            let order = match keys {
                (Some(a), Some(b)) => a.cmp(b),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (None, None) => return None,
            };
            match (order, one, other) {
                (Ordering::Less, Some(Head::Tree(tree)), _) => self.one.enter(tree),
                (Ordering::Greater, _, Some(Head::Tree(tree))) => self.other.enter(tree),
                (Ordering::Less, Some(Head::Entry((key, _))), _) => {
                    self.one.skip();
                    return Some(key);
                }
                (Ordering::Greater, _, Some(Head::Entry((key, _)))) => {
                    self.other.skip();
                    return Some(key);
                }
                (_, Some(Head::Tree(a)), Some(Head::Tree(b))) => self.trees(a, b),
                (_, Some(Head::Tree(tree)), _) => self.one.enter(tree),
                (_, _, Some(Head::Tree(tree))) => self.other.enter(tree),
                (_, Some(Head::Entry((key, a))), Some(Head::Entry((_, b)))) => {
                    self.one.skip();
                    self.other.skip();
                    if !Arc::ptr_eq(a, b) && a != b {
                        return Some(key);
                    }
                }
                // An order has two sides.
                _ => return None,
            }
        }
    }
}

impl<'a, K: Ord, V> Difference<'a, K, V> {
    /// Both begin with the same key and are not the same: entered so that they are equally high.
    fn trees(&mut self, one: &'a Arc<Node<K, V>>, other: &'a Arc<Node<K, V>>) {
        let (high, low) = (one.height(), other.height());
        if high >= low {
            self.one.enter(one);
        }
        if low >= high {
            self.other.enter(other);
        }
    }
}
