//! Builds the client programs for the TLS and SASL tests, and provides their command lines.

use std::ffi::OsString;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::harness::context::Context;
use crate::harness::install::downloads::{c_library, python};
use crate::harness::programs;
use zebu_testkit::java::JavaVersion;

/// A client program that is ready to run.
#[derive(Debug)]
pub(super) struct Program {
    /// The program's name, as used in reports, in its certificate and in the znode tree.
    pub(super) name: &'static str,
    /// The executable and its leading arguments.
    pub(super) start: Vec<OsString>,
    /// Whether the program can also authenticate with a password.
    pub(super) has_sasl: bool,
}

/// Builds all clients into the target folder.
pub(super) fn build_all(context: &Context) -> Result<Vec<Program>> {
    let workspace = context.workspace();
    let source = workspace.interop_source("secure-clients");
    let built = workspace.interop_target("secure-clients");
    fs::create_dir_all(&built).with_context(|| format!("cannot make {}", built.display()))?;
    let kazoo = vec![python(workspace).into(), source.join("python/secure.py").into()];
    Ok(vec![
        java(context, &source, "java39", JavaVersion::Maven39)?,
        java(context, &source, "java38", JavaVersion::Maven38)?,
        Program {
            name: "kazoo",
            start: kazoo,
            has_sasl: true,
        },
        go(context, &source, &built)?,
        c(context, &source, &built)?,
    ])
}

fn java(context: &Context, source: &Path, name: &'static str, version: JavaVersion) -> Result<Program> {
    let sources = [source.join("java/Secure.java")];
    let classes = programs::compile(context, version, &format!("secure-clients/{name}"), &sources)?;
    let arguments = version.program_arguments(context.workspace(), &classes)?;
    Ok(Program {
        name,
        start: [vec!["java".into()], arguments, vec!["Secure".into()]].concat(),
        has_sasl: true,
    })
}

fn go(context: &Context, source: &Path, built: &Path) -> Result<Program> {
    let program = built.join("go");
    let mut go = Command::new("go");
    go.args(["build", "-o"]).arg(&program).arg(".");
    context.run(go.current_dir(source.join("go")))?;
    Ok(Program {
        name: "go",
        start: vec![program.into()],
        has_sasl: false,
    })
}

/// Builds the C program together with the C client's source, because Debian's build of the client lacks OpenSSL.
fn c(context: &Context, source: &Path, built: &Path) -> Result<Program> {
    const PARTS: [&str; 8] = [
        "zookeeper",
        "recordio",
        "mt_adaptor",
        "zk_log",
        "zk_hashtable",
        "addrvec",
        "hashtable/hashtable",
        "hashtable/hashtable_itr",
    ];

    let library = c_library(context.workspace());
    let client = library.join("zookeeper-client/zookeeper-client-c");
    let jute = library.join("zookeeper-jute/src/main/resources/zookeeper.jute");
    let generated = built.join("c-generated");
    fs::create_dir_all(&generated).with_context(|| format!("cannot make {}", generated.display()))?;
    let mut compiler = Command::new("java");
    compiler
        .arg("-cp")
        .arg(JavaVersion::Maven39.class_path(context.workspace())?);
    compiler
        .args(["org.apache.jute.compiler.generated.Rcc", "-l", "c"])
        .arg(jute);
    context.run(compiler.current_dir(&generated))?;

    let program = built.join("c");
    let mut cc = Command::new("cc");
    // `-w` disables warnings, which all come from the C client library's source.
    cc.args(["-O1", "-w", "-D_GNU_SOURCE", "-DTHREADED", "-DHAVE_OPENSSL_H"]);
    for folder in [
        &source.join("c"),
        &generated,
        &client.join("include"),
        &client.join("src"),
    ] {
        cc.arg("-I").arg(folder);
    }
    cc.arg("-o").arg(&program);
    cc.arg(source.join("c/secure.c"))
        .arg(generated.join("zookeeper.jute.c"));
    cc.args(PARTS.map(|part| client.join("src").join(part).with_extension("c")));
    context.run(cc.args(["-lssl", "-lcrypto", "-lpthread"]))?;
    Ok(Program {
        name: "c",
        start: vec![program.into()],
        has_sasl: false,
    })
}
