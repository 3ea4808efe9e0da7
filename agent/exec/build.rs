//! Has the linker put the functions that run at rest side by side in an optimised `qb-exec`, so that a node maps less of
//! the program. `packaging/at_rest.py` writes the list.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=at-rest.ld");
    let is = |name: &str, value: &str| std::env::var(name).is_ok_and(|set| set == value);
    // `PROFILE` is `release` for the profiles that inherit from it, too.
    if is("PROFILE", "release") && is("CARGO_CFG_TARGET_OS", "linux") {
        // Cargo corrects paths below `OUT_DIR` when the checkout has moved, and no others.
        let script = format!("{}/at-rest.ld", std::env::var("OUT_DIR")?);
        std::fs::copy("at-rest.ld", &script)?;
        println!("cargo::rustc-link-arg-bin=qb-exec=-Wl,-T,{script}");
    }
    Ok(())
}
