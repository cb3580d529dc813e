//! Command lines of the programs that suites run beside their servers.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context as _, Result, bail, ensure};
use zebu_testkit::java::{FAST_START, JavaVersion};
use zebu_testkit::server::Product;
use zebu_testkit::superuser;
use zebu_testkit::workspace::Workspace;

use super::context::Context;
use super::install::Need;
use super::install::downloads::{c_library, java_client_libraries};

/// Returns a compiler command that writes to the folder `classes`. The caller adds the class path and the sources.
pub(crate) fn javac(classes: &Path) -> Result<Command> {
    fs::create_dir_all(classes).with_context(|| format!("cannot make {}", classes.display()))?;
    let mut javac = Command::new("javac");
    javac.args(FAST_START.map(|flag| format!("-J{flag}")));
    javac.args(["-nowarn", "-proc:none", "-d"]).arg(classes);
    Ok(javac)
}

/// Compiles `sources` against a ZooKeeper release, into the build folder called `name`. Returns that folder.
pub(crate) fn compile(context: &Context, version: JavaVersion, name: &str, sources: &[PathBuf]) -> Result<PathBuf> {
    let classes = context.workspace().interop_target(name);
    let libraries = version.class_path(context.workspace())?;
    context.run(javac(&classes)?.arg("-cp").arg(libraries).args(sources))?;
    Ok(classes)
}

/// Compiles the Curator program `interop/SUITE/CLASS.java` into `folder`, and returns the command that runs it.
pub(crate) fn curator(
    workspace: &Workspace,
    folder: &Path,
    suite: &str,
    class: &str,
    heap_mib: u32,
) -> Result<Command> {
    let (classes, libraries) = (folder.join("classes"), java_client_libraries(workspace).join("*"));
    let source = workspace.interop_source(suite).join(class).with_extension("java");
    let compiled = javac(&classes)?.arg("-cp").arg(&libraries).arg(source).output()?;
    ensure!(
        compiled.status.success(),
        "{}",
        String::from_utf8_lossy(&compiled.stderr)
    );
    let mut java = Command::new("java");
    java.args(FAST_START).arg(format!("-Xmx{heap_mib}m"));
    java.args(["-Dorg.slf4j.simpleLogger.defaultLogLevel=off", "-cp"]);
    java.arg(env::join_paths([classes, libraries])?).arg(class);
    Ok(java)
}

/// Builds a C program together with the C client's source, because Debian's build of the client lacks OpenSSL.
pub(crate) fn c_with_openssl(context: &Context, sources: &[PathBuf], program: &Path) -> Result<()> {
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
    let generated = program.with_extension("generated");
    fs::create_dir_all(&generated).with_context(|| format!("cannot make {}", generated.display()))?;
    let mut compiler = Command::new("java");
    compiler
        .arg("-cp")
        .arg(JavaVersion::Maven39.class_path(context.workspace())?);
    compiler
        .args(["org.apache.jute.compiler.generated.Rcc", "-l", "c"])
        .arg(jute);
    context.run(compiler.current_dir(&generated))?;

    let mut cc = Command::new("cc");
    // `-w` disables warnings, which all come from the C client library's source.
    cc.args(["-O1", "-w", "-D_GNU_SOURCE", "-DTHREADED", "-DHAVE_OPENSSL_H"]);
    for folder in [
        &context.workspace().interop_source("secure-clients").join("c"),
        &generated,
        &client.join("include"),
        &client.join("src"),
    ] {
        cc.arg("-I").arg(folder);
    }
    cc.arg("-o").arg(program);
    cc.args(sources).arg(generated.join("zookeeper.jute.c"));
    cc.args(PARTS.map(|part| client.join("src").join(part).with_extension("c")));
    context
        .run(cc.args(["-lssl", "-lcrypto", "-lm", "-lpthread"]))
        .map(drop)
}

/// Returns the connect string of a client that knows all `servers`.
pub(crate) fn connect_string(servers: &[SocketAddr]) -> String {
    servers.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

/// Returns the command `zebu move-leader`, with the login of the suites' superuser.
pub(crate) fn move_leader(zebu: &Path, server: SocketAddr) -> Command {
    let mut command = Command::new(zebu);
    command
        .args(["move-leader", "-s", &server.to_string()])
        .env("ZEBU_AUTH", superuser::LOGIN);
    command
}

/// Returns the program of each server, as the option `--program` names them.
pub(crate) fn servers(text: &str, servers: usize) -> Result<Vec<Product>> {
    let named = [
        Product::Zebu,
        Product::Java(JavaVersion::Maven39),
        Product::Java(JavaVersion::Maven38),
        Product::Java(JavaVersion::Debian38),
        Product::Java(JavaVersion::Maven395),
    ];
    if text == "mixed" {
        // Leave out Java 3.8.0, which loses acknowledged writes if the leader exits while another server joins
        // (ZOOKEEPER-4643, 4646).
        return Ok(named[..3].iter().copied().cycle().take(servers).collect());
    }
    let mut listed = Vec::new();
    for name in text.split(',') {
        match named.into_iter().find(|product| product.name() == name) {
            Some(product) => listed.push(product),
            None => {
                let names = named.map(Product::name).join(", ");
                bail!("{name} is no program; there are {names} and mixed")
            }
        }
    }
    Ok(listed.into_iter().cycle().take(servers).collect())
}

/// Returns what has to be installed for the option `--program`.
pub(crate) fn needs(text: &str) -> Vec<Need> {
    let of = |product| match product {
        Product::Zebu => vec![],
        Product::Java(JavaVersion::Debian38) => vec![Need::Java, Need::DebianZooKeeper],
        Product::Java(JavaVersion::Maven38) => vec![Need::Java, Need::MavenZooKeeper38],
        Product::Java(_) => vec![Need::Java, Need::MavenZooKeeper],
    };
    // The suite reports a wrong name.
    servers(text, 9).into_iter().flatten().flat_map(of).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_take_the_listed_programs_in_turn() {
        let java = Product::Java(JavaVersion::Debian38);
        let listed = servers("zebu,java-3.8.0", 3).unwrap();
        assert_eq!(listed, [Product::Zebu, java, Product::Zebu]);
        assert_eq!(servers("mixed", 5).unwrap().len(), 5);
        assert!(servers("etcd", 3).is_err());
    }
}
