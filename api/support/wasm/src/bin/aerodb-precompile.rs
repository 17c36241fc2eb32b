//! Compiles a component for every machine of this architecture: `aerodb-precompile FROM TO`.
//! `deploy/functions` does it with the JavaScript engine, which the program then contains.

use std::env::args_os;
use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    let mut files = args_os().skip(1);
    let (Some(from), Some(to), None) = (files.next(), files.next(), files.next()) else {
        return Err("expected two arguments: the component file and the output file".into());
    };
    let compiled = aerodb_wasm::precompile(&std::fs::read(from)?)?;
    Ok(std::fs::write(to, compiled)?)
}
