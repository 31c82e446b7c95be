//! The flow tables: hash maps that allocate on demand, and that evict by [`Worth`] when they are full.
//!
//! A new entry needs a [slot](remuda_abi::flow_table). While the table has room, it takes a free slot or adds one. After
//! that it samples slots until it may evict the least valuable entry that it has seen. None of this needs the agent.
//!
//! Slots have no lock. If two CPUs take the same one, an entry has no slot, and stays until the agent deletes it.

use crate::bpf::{
    maps::{LAZY, Maps},
    policy_cache::replace,
};
use aya_ebpf::{
    btf_maps::{Array, HashMap, PerCpuArray},
    macros::btf_map,
};
use core::marker::PhantomData;
use remuda_abi::{
    addr::{HAIRPIN_IP_BE, Ip6},
    flow::{Conntrack, FlowKey, KEY_ORIGINAL, KEY_REPLY, Original, VipFlow},
    flow_table::*,
    netpolicy::{FLOW_SECOND_IS_CLIENT, PolicyFlow, PolicyFlowKey},
};
use remuda_ebpf::{
    conntrack::eviction::{PROBES_MAX, Worth, is_barred},
    ipv6::V6,
    tables::{PolicyTables, Tables},
    width::{V4, Width},
};

/// While a table grows, one in so many new entries looks for a free slot at random. The look-up misses the CPU's cache.
const REUSE_EVERY: u32 = 8;
/// The limit for a port that has found no slot within this tick, so that a flood at a full table costs little.
const PROBES_WHILE_FULL: u32 = 16;

const CAPACITY: usize = DEFAULT_CAPACITY as usize;
const CHUNKS: usize = chunks(DEFAULT_CAPACITY) as usize;

/// [`remuda_abi::names::global::FLOW_CAPACITY`].
#[unsafe(no_mangle)]
static FLOW_CAPACITY: aya_ebpf::Global<u32> = aya_ebpf::Global::new(DEFAULT_CAPACITY);

/// Reply tuple at the backend -> flow.
#[btf_map]
static CONNTRACK4: Flows<V4, Conntrack> = HashMap::new();
#[btf_map]
static CONNTRACK6: Flows<V6, Conntrack<Ip6>> = HashMap::new();
/// Client's tuple -> backend of this host.
#[btf_map]
static ORIGINALS4: Flows<V4, Original> = HashMap::new();
#[btf_map]
static ORIGINALS6: Flows<V6, Original<Ip6>> = HashMap::new();
/// Tuple -> per-packet VIP translation.
#[btf_map]
static VIPFLOWS4: Flows<V4, VipFlow> = HashMap::new();
#[btf_map]
static VIPFLOWS6: Flows<V6, VipFlow<Ip6>> = HashMap::new();
/// The flows that network policy has allowed. The agent sizes them when it loads the policy stages.
#[btf_map]
static POLICY_FLOWS4: HashMap<PolicyFlowKey, Allowed<V4>, CAPACITY, LAZY> = HashMap::new();
#[btf_map]
static POLICY_FLOWS6: HashMap<PolicyFlowKey<Ip6>, Allowed<V6>, CAPACITY, LAZY> = HashMap::new();
#[btf_map]
static FLOW_SLOTS4: Slots<V4> = HashMap::new();
#[btf_map]
static FLOW_SLOTS6: Slots<V6> = HashMap::new();
#[btf_map]
static FLOW_USAGE: Array<Usage, { TABLES as usize }> = Array::new();
#[btf_map]
static FLOW_INSERTION: PerCpuArray<Insertion, 1> = PerCpuArray::new();

type Key<W> = FlowKey<<W as Width>::Addr>;
type Flows<W, V> = HashMap<Key<W>, V, CAPACITY, LAZY>;
type Slots<W> = HashMap<u32, Chunk<<W as Width>::Addr>, CHUNKS, LAZY>;

/// A [`PolicyFlow`] whose type names its table.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct Allowed<W>(pub PolicyFlow, pub PhantomData<W>);

/// The state of one insertion. Its keys and its value have room for those of any table.
///
/// VERIFIER: the callers leave 64 bytes of stack. And the verifier knows nothing about a map's contents, so it checks a
/// step once instead of once for each state.
#[repr(C)]
struct Insertion {
    key: FlowKey<Ip6>,
    value: Conntrack<Ip6>,
    /// The key of the other entry of an examined entry's flow.
    related: FlowKey<Ip6>,
    owner: u32,
    now: u32,
    probes: u32,
    slot: u32,
    best_slot: u32,
    best: Worth,
    /// Not 0 if the map has rejected the entry although it had a slot, so a free slot is of no use.
    must_evict: u32,
    /// The slot that this CPU has last taken in each table.
    last_slots: [u32; TABLES as usize],
    /// Never written.
    empty: Chunk<Ip6>,
}

#[inline(always)]
fn insertion() -> Option<&'static mut Insertion> {
    // SAFETY: this CPU's cell. Only tc programs use it, they do not nest, and no caller keeps it across a call.
    FLOW_INSERTION.get_ptr_mut(0).map(|cell| unsafe { &mut *cell })
}

/// A field of [`Insertion`] as the type that one table has.
#[inline(always)]
fn narrow<Wide, Narrow>(field: &mut Wide) -> &mut Narrow {
    const { assert!(size_of::<Narrow>() <= size_of::<Wide>() && align_of::<Narrow>() <= align_of::<Wide>()) };
    // SAFETY: it fits, and both types consist of integers.
    unsafe { &mut *core::ptr::from_mut(field).cast() }
}

/// VERIFIER: an assignment would call `memcpy` or spill the words, and either needs more stack.
#[inline(always)]
fn copy<T: Copy>(to: &mut T, from: &T) {
    const { assert!(align_of::<T>() == 4) };
    let (to, from) = (core::ptr::from_mut(to).cast::<u32>(), core::ptr::from_ref(from).cast::<u32>());
    for word in 0..size_of::<T>() / 4 {
        // SAFETY: aligned words of two values that have no padding.
        unsafe { to.add(word).write_volatile(from.add(word).read()) };
    }
}

/// The value of one table, which stands for that table.
pub trait Entry: Copy + 'static {
    type Width: Width;
    /// It must fit into a slot.
    type Key: Copy;
    fn map() -> &'static HashMap<Self::Key, Self, CAPACITY, LAZY>;
}

/// The value of a table that has slots.
pub trait Evictable: Entry {
    const TABLE: u32;
    fn slots() -> &'static Slots<Self::Width>;
    /// Calls [`insert`] as a global function.
    fn insert() -> i32;
    /// Whose share of the table the entry uses.
    fn owner(&self, key: &Self::Key) -> u32;
    fn worth(&self, key: &Self::Key, related: &mut Key<Self::Width>, now: u32) -> Worth;
    /// Deletes what must not outlive the entry.
    fn release(&self, key: &Self::Key, related: &mut Key<Self::Width>, successor: Option<&Self>);
}

#[inline(always)]
pub fn get<E: Entry>(key: &E::Key) -> Option<&'static E> {
    // SAFETY: an entry's memory outlives the program, and the callers read it at once.
    unsafe { E::map().get(key) }
}

/// Overwrites an entry in place, if it exists. A replaced element could be reused while another CPU reads it.
#[inline(always)]
pub fn update<E: Entry>(key: &E::Key, entry: &E) -> bool {
    let Some(stored) = E::map().get_ptr_mut(key) else { return false };
    // SAFETY: an entry's memory outlives the program, and each word is written whole.
    copy(unsafe { &mut *stored }, entry);
    true
}

/// Overwrites or adds an entry of an index. It evicts nothing, because each conntrack entry takes its own along, and the
/// agent deletes those that a race or a migration has left.
#[inline(always)]
pub fn set_index<E: Entry>(key: &E::Key, entry: &E) -> bool {
    update(key, entry) || E::map().insert(key, entry, 0).is_ok()
}

/// Overwrites or adds the entry of a new flow. Returns false if the table has no room.
#[inline(always)]
pub fn set<E: Evictable>(key: &E::Key, entry: &E) -> bool {
    let Some(insertion) = insertion() else { return false };
    copy(narrow(&mut insertion.key), key);
    copy(narrow(&mut insertion.value), entry);
    E::insert() == INSERTED
}

const FAILED: i32 = 0;
const INSERTED: i32 = 1;
const AGAIN: i32 = 2;

#[inline(always)]
fn insert<E: Evictable>(step: extern "C" fn() -> i32) -> i32 {
    let now = Maps.cached_tick();
    let Some(s) = insertion() else { return FAILED };
    s.owner = narrow::<_, E>(&mut s.value).owner(narrow(&mut s.key));
    (s.now, s.probes, s.best, s.must_evict) = (now, 0, Worth::OPEN, 0);
    for _ in 0..PROBES_MAX {
        let result = step();
        if result != AGAIN {
            return result;
        }
    }
    FAILED
}

/// Examines one slot, and takes it if its entry may be evicted.
#[inline(always)]
fn step<E: Evictable>() -> i32 {
    let (Some(s), Some(usage)) = (insertion(), FLOW_USAGE.get_ptr_mut(E::TABLE)) else { return FAILED };
    if s.probes == 0
        && let Some(stored) = E::map().get_ptr_mut(&*narrow(&mut s.key))
    {
        // SAFETY: as in `update`.
        let stored = unsafe { &mut *stored };
        stored.release(narrow(&mut s.key), narrow(&mut s.related), Some(narrow(&mut s.value)));
        copy(stored, narrow(&mut s.value));
        return INSERTED;
    }
    s.probes += 1;
    // SAFETY: words of a live map value, each read and written whole.
    unsafe {
        let was_full = ((*usage).full_tick == s.now) & ((*usage).full_owner == s.owner);
        if s.probes >= if was_full { PROBES_WHILE_FULL } else { PROBES_MAX } {
            ((*usage).full_tick, (*usage).full_owner) = (s.now, s.owner);
            return FAILED;
        }
    }
    let Some(has_room) = choose_slot::<E>(s, usage) else { return AGAIN };
    if is_barred(s.slot, s.owner) {
        return AGAIN;
    }
    let Some(slot) = open_slot::<E>(s) else { return AGAIN };
    let occupant = get::<E>(slot);
    let worth = match occupant {
        Some(entry) => entry.worth(slot, narrow(&mut s.related), s.now),
        None if s.must_evict != 0 => Worth::OPEN,
        None => Worth::FREE,
    };
    if has_room && worth != Worth::FREE {
        return AGAIN;
    }
    if !worth.yields_after(s.probes) {
        if worth < s.best {
            (s.best, s.best_slot) = (worth, s.slot);
        }
        return AGAIN;
    }
    if let Some(entry) = occupant {
        entry.release(slot, narrow(&mut s.related), None);
        let _ = E::map().remove(&*slot);
    }
    s.last_slots[E::TABLE as usize] = s.slot;
    let (key, entry): (&E::Key, &E) = (narrow(&mut s.key), narrow(&mut s.value));
    copy(slot, key);
    if E::map().insert(key, entry, 0).is_ok() {
        return INSERTED;
    }
    s.must_evict = 1;
    AGAIN
}

/// Sets the slot to examine. Returns whether the table has room, or `None` if another CPU was faster.
#[inline(always)]
fn choose_slot<E: Evictable>(s: &mut Insertion, usage: *mut Usage) -> Option<bool> {
    let (random, next) = (Maps.random(), s.last_slots[E::TABLE as usize].wrapping_add(1));
    // SAFETY: an aligned word of a live map value.
    let count = unsafe { (&raw const (*usage).slots).read_volatile() };
    let has_room = (count < u64::from(FLOW_CAPACITY.load())) & (s.must_evict == 0);
    let has_next = u64::from(next) < count;
    if s.best.yields_after(s.probes) {
        // ORDER: it is examined again, because its connection may have opened since.
        (s.slot, s.best) = (s.best_slot, Worth::OPEN);
    } else if has_room && (s.probes > 1 || count == 0 || !has_next && !random.is_multiple_of(REUSE_EVERY)) {
        s.slot = count as u32;
        // SAFETY: as above.
        unsafe { replace(&raw mut (*usage).slots, count, count + 1) }.then_some(())?;
    } else if (s.probes == 1) & has_next {
        // Neighbouring slots were mostly taken at the same time, and their chunk is in the CPU's cache.
        s.slot = next;
    } else {
        s.slot = ((u64::from(random) * count) >> 32) as u32;
    }
    Some(has_room)
}

/// The chosen slot. Its chunk is allocated on first use.
#[inline(always)]
fn open_slot<E: Evictable>(s: &mut Insertion) -> Option<&'static mut E::Key> {
    const BPF_NOEXIST: u64 = 1;
    let key = chunk_key(E::TABLE, s.slot);
    let chunk = match E::slots().get_ptr_mut(key) {
        Some(chunk) => chunk,
        None => {
            let empty: &Chunk<<E::Width as Width>::Addr> = narrow(&mut s.empty);
            let _ = E::slots().insert(key, empty, BPF_NOEXIST);
            E::slots().get_ptr_mut(key)?
        }
    };
    // SAFETY: a chunk is never deleted. A key that another CPU writes meanwhile reads as one that is not in the table.
    unsafe { (*chunk).get_mut((s.slot % CHUNK_SLOTS) as usize) }.map(narrow)
}

/// Deletes the index entry of a conntrack entry, unless the client's tuple now leads to another one or to its `successor`.
#[inline(always)]
fn release_index<W: Width>(
    entry: &Conntrack<W::Addr>,
    key: &Key<W>,
    original: &mut Key<W>,
    successor: Option<&Conntrack<W::Addr>>,
) where
    Original<W::Addr>: Entry<Width = W, Key = Key<W>>,
{
    if let Some(new) = successor
        && (new.client_port_be == entry.client_port_be) & (new.dialled_port_be == entry.dialled_port_be)
        && new.dialled_ip_be == entry.dialled_ip_be
    {
        return;
    }
    (original.src_port_be, original.dst_port_be) = (entry.client_port_be, entry.dialled_port_be);
    (original.vni, original.proto, original.direction, original.pad) = (key.vni, key.proto, KEY_ORIGINAL, 0);
    copy(&mut original.src_be, &key.dst_be);
    copy(&mut original.dst_be, &entry.dialled_ip_be);
    if let Some(at) = get::<Original<W::Addr>>(original)
        && (at.backend_port_be == key.src_port_be) & (at.client_port_be == key.dst_port_be)
        && W::last_word(at.backend_ip_be) == W::last_word(key.src_be)
    {
        let _ = Original::<W::Addr>::map().remove(&*original);
    }
}

/// The entry for the client's packets is worth as much as the one for the replies.
#[inline(always)]
fn worth_of_vip_flow<W: Width>(entry: &VipFlow<W::Addr>, key: &Key<W>, reply: &mut Key<W>, now: u32) -> Worth
where
    VipFlow<W::Addr>: Entry<Width = W, Key = Key<W>>,
{
    if key.direction == KEY_REPLY {
        return Worth::of_vip_flow(key.proto, entry, now);
    }
    (reply.src_port_be, reply.dst_port_be) = (entry.port_be, entry.client_port_be);
    (reply.vni, reply.proto, reply.direction, reply.pad) = (key.vni, key.proto, KEY_REPLY, 0);
    copy(&mut reply.src_be, &entry.ip_be);
    copy(&mut reply.dst_be, &key.src_be);
    if let Some(host) = Maps.host()
        && W::fold(reply.src_be) == W::fold(reply.dst_be)
    {
        reply.dst_be = W::of_overlay(host, HAIRPIN_IP_BE);
    }
    get::<VipFlow<W::Addr>>(reply).map_or(Worth::FREE, |entry| Worth::of_vip_flow(reply.proto, entry, now))
}

macro_rules! table {
    ($key:ty => $entry:ty, $width:ty, $map:ident) => {
        impl Entry for $entry {
            type Width = $width;
            type Key = $key;
            #[inline(always)]
            fn map() -> &'static HashMap<$key, Self, CAPACITY, LAZY> {
                &$map
            }
        }
    };
    (
        $key:ty => $entry:ty, $width:ty, $map:ident, $table:expr, $slots:ident,
        $insert:ident, $step:ident, $owner:expr, $worth:expr, $release:expr
    ) => {
        table!($key => $entry, $width, $map);

        #[unsafe(no_mangle)]
        #[inline(never)]
        extern "C" fn $insert() -> i32 {
            insert::<$entry>($step)
        }

        #[unsafe(no_mangle)]
        #[inline(never)]
        extern "C" fn $step() -> i32 {
            step::<$entry>()
        }

        impl Evictable for $entry {
            const TABLE: u32 = $table;
            #[inline(always)]
            fn slots() -> &'static Slots<$width> {
                &$slots
            }
            #[inline(always)]
            fn insert() -> i32 {
                $insert()
            }
            #[inline(always)]
            fn owner(&self, key: &$key) -> u32 {
                $owner(self, key)
            }
            #[inline(always)]
            fn worth(&self, key: &$key, related: &mut Key<$width>, now: u32) -> Worth {
                $worth(self, key, related, now)
            }
            #[inline(always)]
            fn release(&self, key: &$key, related: &mut Key<$width>, successor: Option<&Self>) {
                $release(self, key, related, successor)
            }
        }
    };
}

#[inline(always)]
fn owner_of_conntrack<A>(entry: &Conntrack<A>, _: &FlowKey<A>) -> u32 {
    u32::from(u16::from_be(entry.dialled_port_be))
}

/// A container can dial any port, so it is the client that gets a share.
#[inline(always)]
fn owner_of_vip_flow<W: Width>(_: &VipFlow<W::Addr>, key: &Key<W>) -> u32 {
    if key.direction == KEY_REPLY { W::fold(key.dst_be) } else { W::fold(key.src_be) }
}

#[inline(always)]
fn worth_of_conntrack<A>(entry: &Conntrack<A>, key: &FlowKey<A>, _: &mut FlowKey<A>, now: u32) -> Worth {
    Worth::of_conntrack(key.proto, entry, now)
}

#[inline(always)]
fn owner_of_policy_flow<W: Width>(entry: &Allowed<W>, key: &PolicyFlowKey<W::Addr>) -> u32 {
    if entry.0.flags & FLOW_SECOND_IS_CLIENT != 0 { W::fold(key.second_be) } else { W::fold(key.first_be) }
}

/// Policy has its own clock.
#[inline(always)]
fn worth_of_policy_flow<W, A>(entry: &Allowed<W>, key: &PolicyFlowKey<A>, _: &mut FlowKey<A>, _: u32) -> Worth {
    Worth::of_policy_flow(key.proto, &entry.0, Maps.policy_tick())
}

/// For a table in which each entry has its own slot.
#[inline(always)]
fn release_nothing<E, K, A>(_: &E, _: &K, _: &mut FlowKey<A>, _: Option<&E>) {}

table! { Key<V4> => Original, V4, ORIGINALS4 }
table! { Key<V6> => Original<Ip6>, V6, ORIGINALS6 }
table! { Key<V4> => Conntrack, V4, CONNTRACK4, CONNTRACK, FLOW_SLOTS4,
add_conntrack, evict_conntrack, owner_of_conntrack, worth_of_conntrack, release_index::<V4> }
table! { Key<V4> => VipFlow, V4, VIPFLOWS4, VIPFLOWS, FLOW_SLOTS4,
add_vip_flow, evict_vip_flow, owner_of_vip_flow::<V4>, worth_of_vip_flow::<V4>, release_nothing }
table! { Key<V6> => Conntrack<Ip6>, V6, CONNTRACK6, FIRST_OF_IPV6 + CONNTRACK, FLOW_SLOTS6,
add_conntrack_v6, evict_conntrack_v6, owner_of_conntrack, worth_of_conntrack, release_index::<V6> }
table! { Key<V6> => VipFlow<Ip6>, V6, VIPFLOWS6, FIRST_OF_IPV6 + VIPFLOWS, FLOW_SLOTS6,
add_vip_flow_v6, evict_vip_flow_v6, owner_of_vip_flow::<V6>, worth_of_vip_flow::<V6>, release_nothing }
table! { PolicyFlowKey => Allowed<V4>, V4, POLICY_FLOWS4, POLICY_FLOWS, FLOW_SLOTS4,
add_policy_flow, evict_policy_flow, owner_of_policy_flow, worth_of_policy_flow, release_nothing }
table! { PolicyFlowKey<Ip6> => Allowed<V6>, V6, POLICY_FLOWS6, FIRST_OF_IPV6 + POLICY_FLOWS, FLOW_SLOTS6,
add_policy_flow_v6, evict_policy_flow_v6, owner_of_policy_flow, worth_of_policy_flow, release_nothing }
