//! Runs the installed rustdoc on two versions of small crates.

use crate::compare::{Api, breaks};
use std::process::Command;

/// The API of the crate `a`, and of `b` if there is a second source. `b` depends on `a`.
fn api(sources: &[&str]) -> Api {
    let dir = tempfile::tempdir().unwrap();
    for (file, source) in ["a.rs", "b.rs"].into_iter().zip(sources) {
        std::fs::write(dir.path().join(file), source).unwrap();
        for (program, output) in [("rustc", "--emit=metadata"), ("rustdoc", "--output-format=json")] {
            let mut command = Command::new(program);
            command.args([file, output, "-Zunstable-options", "--edition=2024", "--crate-type=lib", "-Awarnings"]);
            command.args((file == "b.rs").then_some("--extern=a=liba.rmeta"));
            assert!(command.env("RUSTC_BOOTSTRAP", "1").current_dir(&dir).status().unwrap().success(), "{source}");
        }
    }
    Api::read(&dir.path().join("doc")).unwrap()
}

fn between(released: &[&str], current: &[&str]) -> Vec<String> {
    breaks(&api(released), &api(current), "")
}

#[test]
fn a_changed_declaration_is_a_break() {
    for (released, current, expected) in [
        ("pub fn f(a: u8) {}", "pub fn f(a: u8, b: u8) {}", "pub fn a::f(u8)"),
        ("pub fn f(a: u8) {}", "pub fn f(a: u16) {}", "pub fn a::f(u8)"),
        ("pub fn f<W>() {}", "pub fn f<W, T>() {}", "pub fn a::f<W>()"),
        (
            "pub async fn f() -> Result<(), u8> { Ok(()) }",
            "pub struct E; pub async fn f() -> Result<(), E> { Ok(()) }",
            "pub async fn a::f() -> core::result::Result<(), u8>",
        ),
        ("pub struct S { pub x: u8 }", "pub struct S { pub x: u16 }", "pub a::S::x: u8"),
        ("pub struct S { pub x: u8, p: u8 }", "pub struct S { pub y: u8, p: u8 }", "pub a::S::x: u8"),
        ("pub struct S; impl S { pub fn f() {} }", "pub struct S; impl S { pub fn g() {} }", "pub fn a::S::f()"),
        ("#[derive(Clone)] pub struct S;", "pub struct S;", "impl core::clone::Clone for a::S"),
        ("pub struct S(u8);", "pub struct S(std::cell::Cell<u8>);", "impl core::marker::Sync for a::S"),
        ("pub trait T {}", "pub trait T: Send {}", "pub trait a::T"),
        ("pub trait T {}", "pub trait T { fn f() {} }", "dyn a::T"),
    ] {
        assert_eq!(between(&[released], &[current]), [format!("removed or changed: {expected}")]);
    }
}

#[test]
fn a_member_that_callers_have_to_name_is_a_break() {
    for (released, current, expected) in [
        ("pub trait T: Send {}", "pub trait T: Send { fn f(&self); }", "now required: a::T::f"),
        ("pub trait T { fn f() {} }", "pub trait T { fn f(); }", "now required: a::T::f"),
        ("pub struct S { pub x: u8 }", "pub struct S { pub x: u8, pub y: u8 }", "now required: a::S::y"),
        ("pub struct S { pub x: u8 }", "pub struct S { pub x: u8, y: u8 }", "no longer exhaustive: a::S"),
        ("pub enum E { A }", "pub enum E { A, B }", "now required: a::E::B"),
        ("pub enum E { A }", "pub enum E { A { x: u8 } }", "now required: a::E::A::x"),
    ] {
        assert_eq!(between(&[released], &[current]), [expected]);
    }
}

#[test]
fn compatible_changes_pass() {
    let released = "pub fn f(a: u8) {} pub trait T { fn f(&self); } #[non_exhaustive] pub enum E { A }
        #[derive(Default)] pub struct S { p: u8 }";
    let current = "pub const fn f(b: u8) {} pub fn g() {} pub trait T { fn f(&self) {} fn g(&self) {} }
        #[non_exhaustive] pub enum E { A, B }
        pub struct S { pub x: u8, p: u8 } impl Default for S { fn default() -> Self { loop {} } }";
    assert_eq!(between(&[released], &[current]), [""; 0]);
}

#[test]
fn an_item_may_move_to_another_crate_if_it_is_re_exported_unchanged() {
    let items = "pub struct S { pub x: u8 } impl S { pub fn new() -> S { loop {} } } pub fn f(s: &S) {}";
    let (released, moved) = (format!("pub mod m {{ {items} }}"), format!("mod p {{ {items} }} pub use p::*;"));
    for export in ["pub mod m { pub use a::{S, f}; }", "pub mod m { pub use a::*; }", "pub use a as m;"] {
        assert_eq!(between(&["", &released], &[&moved, export]), [""; 0], "{export}");
        let found = between(&["", &released], &[&moved.replace("u8", "u16"), export]);
        assert_eq!(found, ["removed or changed: pub b::m::S::x: u8"], "{export}");
    }
}

#[test]
fn a_removed_re_export_is_a_break() {
    let found = between(&["pub struct S;", "pub use a::*;"], &["pub struct S;", ""]);
    assert!(found.contains(&"removed or changed: pub struct b::S".into()), "{found:?}");
}

#[test]
fn an_exception_accepts_an_item_but_not_a_removed_package() {
    let exceptions = "removed or changed: pub mod b\nremoved package: b\n";
    assert_eq!(breaks(&api(&["", ""]), &api(&[""]), exceptions), ["removed package: b"]);
}
