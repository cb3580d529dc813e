//! The Python wheel. The program is one of its scripts, so `zebu` starts without Python.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::{Binary, VERSION, files, materials};
use crate::harness::context::Context;
use crate::harness::install;
use crate::harness::parallel::side_by_side;

/// The wheel is published as `zebu-server`, because `zebu` belongs to somebody else on PyPI. Local installations ask
/// for `zebu`, so it is also packed under that name. A wheel that only depends on the other would not do: pip removes
/// an older `zebu` after it has installed `zebu-server`, and with it the files that both have.
const NAMES: [&str; 2] = ["zebu-server", "zebu"];

pub(crate) fn pack(context: &Context, binary: &Binary, out: &Path) -> Result<()> {
    let packed = side_by_side(NAMES.len(), &NAMES, |_, project| pack_as(context, binary, project, out));
    packed.into_iter().collect()
}

fn pack_as(context: &Context, binary: &Binary, project: &str, out: &Path) -> Result<()> {
    let tools = install::pypi(context, &["wheel==0.48.0"])?;
    let scratch = files::scratch(context)?;
    let root = scratch.path();
    // In the name of a wheel, a dash separates the fields.
    let name = format!("{}-{}", project.replace('-', "_"), VERSION.replace('-', ""));
    let sources = context.workspace().root().join("dist/python/zebu");
    for file in files::list(&sources)?
        .iter()
        .filter(|file| !file.starts_with("__pycache__"))
    {
        files::copy(context, sources.join(file), &root.join("zebu").join(file))?;
    }
    files::copy(
        context,
        binary.program(),
        &root.join(format!("{name}.data/scripts/zebu")),
    )?;

    let info = root.join(format!("{name}.dist-info"));
    let values = [
        ("NAME", project.to_owned()),
        (
            "PLATFORM",
            format!("manylinux_2_{}_{}", binary.glibc_minor(context)?, binary.arch.machine()),
        ),
    ];
    let read = |file: &str| files::template(context, &format!("dist/python/{file}"), &values);
    files::write(
        &info.join("METADATA"),
        &[read("METADATA")?, read("README.md")?].join("\n"),
    )?;
    for file in ["WHEEL", "entry_points.txt"] {
        files::write(&info.join(file), &read(file)?)?;
    }
    for file in materials::LICENCES {
        files::copy(context, binary.tree.join(file), &info.join("licenses").join(file))?;
    }
    files::copy(
        context,
        binary.tree.join(materials::BILL),
        &info.join("sboms").join(materials::BILL),
    )?;
    files::set_modes(context, root)?;
    context
        .run(
            Command::new(tools.join("wheel"))
                .args(["pack", "--dest-dir"])
                .args([out, root]),
        )
        .map(drop)
}
