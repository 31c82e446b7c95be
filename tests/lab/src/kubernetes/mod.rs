//! A Kubernetes cluster with real kubelets and containerd. The scripts in `tests/lab/kubernetes` build it.

pub mod programs;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};

/// What connects the pods of a new cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Network {
    /// Nothing, until [`Cluster::install`].
    None,
    /// kube-proxy in nftables mode, the bridge plugin and CoreDNS.
    KubeProxy,
}

/// A running cluster. One that [`Cluster::up`] returned is removed on drop.
pub struct Cluster {
    dir: PathBuf,
    is_owned: bool,
}

impl Cluster {
    /// Starts a cluster with the nodes `n1`, `n2` and so on.
    pub fn up(name: &str, nodes: usize, network: Network) -> Result<Cluster> {
        Cluster::up_with(name, nodes, network, false)
    }

    /// [`Cluster::up`], optionally with IPv6 as the second family of nodes, pods and services.
    pub fn up_with(name: &str, nodes: usize, network: Network, is_dual_stack: bool) -> Result<Cluster> {
        if let Some(reason) = programs::missing() {
            bail!("{reason}");
        }
        ensure!(Cluster::open(name).is_none(), "a cluster is already up; run `cargo xtask lab down` first");
        let cluster = Cluster { dir: crate::lab::dir(name), is_owned: true };
        let mut script = Command::new(crate::lab::root().join("tests/lab/kubernetes/cluster.sh"));
        script.env("PATH", programs::path()).arg(&cluster.dir).args(["up", &nodes.to_string()]);
        script.env("DUAL_STACK", if is_dual_stack { "1" } else { "" });
        output(script.arg(if network == Network::KubeProxy { "kube-proxy" } else { "none" }), "")?;
        Ok(cluster)
    }

    /// The cluster of this name, if it exists. The name can also be the absolute path of its directory.
    pub fn open(name: &str) -> Option<Cluster> {
        let dir = crate::lab::dir(name);
        dir.join("nodes").exists().then(|| Cluster { dir, is_owned: false })
    }

    /// Leaves the cluster running on drop.
    pub fn keep(&mut self) {
        self.is_owned = false;
    }

    /// The directory with its logs and certificates, and with `kubectl` and `helm` in `bin`.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// `kubectl`, `helm` or `cluster`, set up for this cluster.
    pub fn tool(&self, name: &str) -> Command {
        Command::new(self.dir.join("bin").join(name))
    }

    /// The output of a tool that must succeed.
    pub fn run(&self, tool: &str, args: &[&str]) -> Result<String> {
        output(self.tool(tool).args(args), "")
    }

    /// The output of `kubectl` with these space-separated arguments.
    pub fn kubectl(&self, args: &str) -> Result<String> {
        output(self.tool("kubectl").args(args.split_whitespace()), "")
    }

    /// Runs `kubectl VERB` on a manifest.
    pub fn submit(&self, verb: &str, manifest: &str) -> Result<()> {
        output(self.tool("kubectl").args(verb.split_whitespace()).args(["-f", "-"]), manifest).map(drop)
    }

    /// Loads `binary` as the image, installs or upgrades the chart with `values`, and waits until all nodes are ready.
    pub fn install(&self, binary: &Path, values: &[&str]) -> Result<()> {
        let mut install = self.tool("cluster");
        output(install.arg("install").arg(binary).args(values.iter().flat_map(|value| ["--set", value])), "").map(drop)
    }

    /// Loads `localhost/NAME:lab`, an image with BusyBox and these programs.
    pub fn load(&self, name: &str, programs: &[PathBuf]) -> Result<()> {
        output(self.tool("cluster").args(["load", name]).args(programs), "").map(drop)
    }

    /// A command that runs its arguments on `client`, on a node such as `n1`, or in the network of a pod such as `n1/web`.
    pub fn at(&self, place: &str) -> Command {
        let mut command = self.tool("cluster");
        command.args(["exec", place]);
        command
    }

    /// The output of a shell script that must succeed. For `place`, see [`Cluster::at`].
    pub fn shell(&self, place: &str, script: &str) -> Result<String> {
        output(self.at(place).args(["bash", "-ec", script]), "")
    }

    /// Ends all its processes and removes its files.
    pub fn down(&self) -> Result<()> {
        let mut script = Command::new(crate::lab::root().join("tests/lab/kubernetes/cluster.sh"));
        output(script.env("PATH", programs::path()).arg(&self.dir).arg("down"), "").map(drop)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if self.is_owned
            && let Err(error) = self.down()
        {
            eprintln!("cannot remove the cluster: {error:#}");
        }
    }
}

/// The standard output of a command that must succeed.
pub fn output(command: &mut Command, input: &str) -> Result<String> {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().with_context(|| format!("cannot start {}", command.get_program().display()))?;
    let mut stdin = child.stdin.take().context("the input is not piped")?;
    let done = std::thread::scope(|scope| {
        scope.spawn(move || stdin.write_all(input.as_bytes()));
        child.wait_with_output()
    })?;
    let (stdout, stderr) = (String::from_utf8_lossy(&done.stdout), String::from_utf8_lossy(&done.stderr));
    ensure!(done.status.success(), "{command:?}: {}\n{stdout}{stderr}", done.status);
    Ok(stdout.into_owned())
}
