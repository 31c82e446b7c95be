//! Builds the programs that the Docker runtime runs in containers: the holder's and the gate.

use std::path::Path;

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    build("hold");
    build("gate");
}

/// Builds a static program without libc, for the machine that the agent is built for.
fn build(name: &str) {
    let source = format!("hold/{name}.rs");
    println!("cargo:rerun-if-changed={source}");
    let var = |name: &str| std::env::var(name).unwrap_or_default();
    let arguments =
        ["--edition=2024", "-Cpanic=abort", "-Copt-level=s", "-Cstrip=symbols", "-Crelocation-model=static"];
    let link = ["-nostartfiles", "-nostdlib", "-static", "-Wl,--build-id=none", "-Wl,-n", "-Wl,-z,norelro"];
    let mut rustc = std::process::Command::new(var("RUSTC"));
    rustc.arg(&source).args(arguments).args(["--target", &var("TARGET")]);
    rustc.args(link.map(|argument| format!("-Clink-arg={argument}")));
    // Cargo sets this when a linker is configured for the target, as it is for a cross build.
    if let Ok(linker) = std::env::var("RUSTC_LINKER") {
        rustc.arg(format!("-Clinker={linker}"));
    }
    rustc.arg("-o").arg(Path::new(&var("OUT_DIR")).join(name));
    if !rustc.status().is_ok_and(|status| status.success()) {
        eprintln!("{source} could not be built with {rustc:?}");
        std::process::exit(1);
    }
}
