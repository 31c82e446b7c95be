//! The tree: leaves hold entries, branches hold trees of one height; all leaves are equally deep.

use std::sync::Arc;

/// Children or entries of a node. A change copies as many on each level; a difference skips as many at once.
const FAN: usize = 48;
/// A node with fewer joins a neighbour if both fit in one.
const FEW: usize = FAN / 4;
/// A full leaf grows by this many entries. Doubling would leave half of a large shelf's memory unused.
const GROWTH: usize = 4;

pub(super) enum Node<K, V> {
    /// By key.
    Leaf(Vec<(K, Arc<V>)>),
    /// By a key that is not above any in the tree beside it, and above all in those before.
    Branch(Vec<Child<K, V>>),
}

/// What had to be split off, with its first key.
type Right<K, V> = Option<Child<K, V>>;
/// With its first key.
pub(super) type Child<K, V> = (K, Arc<Node<K, V>>);

impl<K: Ord, V> Node<K, V> {
    pub(super) fn get(&self, key: &K) -> Option<&Arc<V>> {
        let mut node = self;
        loop {
            match node {
                Node::Leaf(entries) => {
                    let at = entries.binary_search_by(|(held, _)| held.cmp(key)).ok()?;
                    return Some(&entries[at].1);
                }
                Node::Branch(children) => node = &children[child_of(children, key)].1,
            }
        }
    }

    /// Leaves have 0.
    pub(super) fn height(&self) -> usize {
        match self {
            Node::Leaf(_) => 0,
            Node::Branch(children) => 1 + children.first().map_or(0, |(_, child)| child.height()),
        }
    }

    fn len(&self) -> usize {
        match self {
            Node::Leaf(entries) => entries.len(),
            Node::Branch(children) => children.len(),
        }
    }
}

impl<K: Clone, V> Clone for Node<K, V> {
    fn clone(&self) -> Self {
        match self {
            Node::Leaf(entries) => Node::Leaf(entries.clone()),
            Node::Branch(children) => Node::Branch(children.clone()),
        }
    }
}

/// The tree of entries that are in order, each key once.
pub(super) fn of_sorted<K: Clone, V>(entries: Vec<(K, Arc<V>)>) -> Node<K, V> {
    let mut level = in_nodes(entries, Node::Leaf);
    while level.len() > 1 {
        level = in_nodes(level, Node::Branch);
    }
    level.pop().and_then(|(_, root)| Arc::into_inner(root)).unwrap_or(Node::Leaf(Vec::new()))
}

fn in_nodes<K: Clone, V, T>(items: Vec<(K, T)>, node: impl Fn(Vec<(K, T)>) -> Node<K, V>) -> Vec<Child<K, V>> {
    let mut nodes = Vec::with_capacity(items.len().div_ceil(FAN));
    let mut items = items.into_iter().peekable();
    while let Some((first, _)) = items.peek() {
        let first = first.clone();
        nodes.push((first, Arc::new(node(items.by_ref().take(FAN).collect()))));
    }
    nodes
}

/// Which child a key is in or belongs to.
pub(super) fn child_of<K: Ord, T>(children: &[(K, T)], key: &K) -> usize {
    children.partition_point(|(first, _)| first <= key).saturating_sub(1)
}

/// Returns what was there before.
pub(super) fn insert<K: Ord + Clone, V>(root: &mut Arc<Node<K, V>>, key: K, value: Arc<V>) -> Option<Arc<V>> {
    let (before, right) = put(root, key.clone(), value);
    if let Some((first, right)) = right {
        // Nothing is below the first of all, whatever it is called.
        let low = key.min(first.clone());
        *root = Arc::new(Node::Branch(vec![(low, root.clone()), (first, right)]));
    }
    before
}

fn put<K: Ord + Clone, V>(node: &mut Arc<Node<K, V>>, key: K, value: Arc<V>) -> (Option<Arc<V>>, Right<K, V>) {
    match Arc::make_mut(node) {
        Node::Leaf(entries) => match entries.binary_search_by(|(held, _)| held.cmp(&key)) {
            Ok(at) => (Some(std::mem::replace(&mut entries[at].1, value)), None),
            Err(at) => {
                if entries.len() == entries.capacity() {
                    entries.reserve_exact(GROWTH);
                }
                entries.insert(at, (key, value));
                let right = split(entries, at).map(|right| (right[0].0.clone(), Arc::new(Node::Leaf(right))));
                (None, right)
            }
        },
        Node::Branch(children) => {
            let at = child_of(children, &key);
            if key < children[at].0 {
                children[at].0 = key.clone();
            }
            let (before, right) = put(&mut children[at].1, key, value);
            let right = right.and_then(|right| {
                children.insert(at + 1, right);
                split(children, at + 1).map(|right| (right[0].0.clone(), Arc::new(Node::Branch(right))))
            });
            (before, right)
        }
    }
}

/// The upper half of what became too much by the item at `at`; only that one if it is the last: keys that only grow
/// fill their nodes.
fn split<T>(items: &mut Vec<T>, at: usize) -> Option<Vec<T>> {
    if items.len() <= FAN {
        return None;
    }
    let right = items.split_off(if at + 1 == items.len() { at } else { FAN / 2 });
    items.shrink_to_fit();
    Some(right)
}

/// The key is there.
pub(super) fn remove<K: Ord + Clone, V>(root: &mut Arc<Node<K, V>>, key: &K) {
    take(root, key);
    if root.len() == 0 {
        *root = Arc::new(Node::Leaf(Vec::new()));
    }
    while let Node::Branch(children) = root.as_ref()
        && let [(_, only)] = children.as_slice()
    {
        *root = only.clone();
    }
}

fn take<K: Ord + Clone, V>(node: &mut Arc<Node<K, V>>, key: &K) {
    match Arc::make_mut(node) {
        Node::Leaf(entries) => {
            if let Ok(at) = entries.binary_search_by(|(held, _)| held.cmp(key)) {
                entries.remove(at);
            }
        }
        Node::Branch(children) => {
            let at = child_of(children, key);
            take(&mut children[at].1, key);
            match children[at].1.len() {
                0 => drop(children.remove(at)),
                1..FEW => join(children, at),
                _ => {}
            }
        }
    }
}

/// A child that became small joins the one before it, or takes in the one after.
fn join<K: Ord + Clone, V>(children: &mut Vec<Child<K, V>>, at: usize) {
    let left = if at > 0 { at - 1 } else { at };
    if left + 1 >= children.len() || children[left].1.len() + children[left + 1].1.len() > FAN {
        return;
    }
    let (_, right) = children.remove(left + 1);
    match (Arc::make_mut(&mut children[left].1), right.as_ref()) {
        (Node::Leaf(entries), Node::Leaf(more)) => entries.extend(more.iter().cloned()),
        (Node::Branch(trees), Node::Branch(more)) => trees.extend(more.iter().cloned()),
        _ => unreachable!("neighbours are equally high"),
    }
}
