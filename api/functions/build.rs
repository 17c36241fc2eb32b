//! The JavaScript engine is part of the program: cargo builds this crate again when it changes.

fn main() {
    println!("cargo:rerun-if-changed=../support/wasm/dist");
}
