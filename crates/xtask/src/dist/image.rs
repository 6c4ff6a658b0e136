//! The container image for all architectures, as an archive in the OCI image layout.
//!
//! Docker builds each variant from `deploy/Dockerfile`, which runs no program and so needs no emulator. The variants are
//! joined here, because Docker can join them only in a registry or with its containerd store, and the tools that can write
//! such an archive drop the health check.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::{Release, contents::LICENSES, copy_file, programs::PROGRAMS, with_directory};
use crate::{
    cargo::{execute, output_of},
    static_build::Architecture,
};

const NAME: &str = concat!("mq:", env!("CARGO_PKG_VERSION"));
const INDEX_TYPE: &str = "application/vnd.oci.image.index.v1+json";
const MANIFEST_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";
const CONFIG_TYPE: &str = "application/vnd.oci.image.config.v1+json";
const LAYER_TYPE: &str = "application/vnd.oci.image.layer.v1.tar+gzip";

/// Each prefix has the unpacked tarball of its architecture.
pub(super) fn pack(release: &Release, prefixes: &[(Architecture, PathBuf)], scratch: &Path) -> Result<()> {
    println!("packing the image");
    let layout = scratch.join("layout");
    fs::create_dir_all(layout.join("blobs/sha256"))?;

    let mut manifests = Vec::new();
    let mut loadable = Vec::new();
    for (architecture, prefix) in prefixes {
        let saved = build(release, prefix, &scratch.join(architecture.name))?;
        let manifest = import(&layout, &saved, *architecture)?;
        let mut descriptor = add_json(&layout, MANIFEST_TYPE, &manifest)?;
        descriptor["platform"] = json!({"os": "linux", "architecture": architecture.package_name});
        manifests.push(descriptor);
        loadable.push(json!({
            "Config": blob_path(&manifest["config"]),
            "Layers": Vec::from_iter(elements(&manifest["layers"]).map(blob_path)),
            "RepoTags": [format!("{NAME}-{}", architecture.package_name)],
        }));
    }

    let mut image = add_json(&layout, INDEX_TYPE, &index(&manifests))?;
    // Docker's containerd store uses an annotation as the name verbatim, but looks up only fully qualified names.
    image["annotations"] = json!({
        "io.containerd.image.name": format!("docker.io/library/{NAME}"),
        "org.opencontainers.image.ref.name": NAME,
    });
    fs::write(layout.join("index.json"), index(&[image]).to_string())?;
    fs::write(layout.join("oci-layout"), json!({"imageLayoutVersion": "1.0.0"}).to_string())?;
    // Without the containerd store, `docker load` reads only this file, and needs a name for each architecture.
    fs::write(layout.join("manifest.json"), json!(loadable).to_string())?;

    let mut tar = Command::new("tar");
    tar.args(["--owner=0", "--group=0", "--sort=name", "-cf"]).arg(release.image()).current_dir(layout);
    execute(tar.args(["oci-layout", "index.json", "manifest.json", "blobs"]))
}

/// Builds one variant in `context`, and returns the directory with its files as `docker save` writes them.
fn build(release: &Release, prefix: &Path, context: &Path) -> Result<PathBuf> {
    for program in PROGRAMS {
        copy_file(&prefix.join("bin").join(program), context.join(program))?;
    }
    for terms in ["copyright", LICENSES] {
        copy_file(&prefix.join("share/doc/mq").join(terms), context.join(terms))?;
    }
    let dockerfile = fs::read_to_string(release.root.join("deploy/Dockerfile"))?;
    fs::write(
        context.join("Dockerfile"),
        format!("{dockerfile}COPY copyright {LICENSES} /usr/share/doc/mq/\n"),
    )?;

    let tag = format!("mq-dist-{}", std::process::id());
    let archive = with_directory(context.join("saved/image.tar"))?;
    let saved = archive.with_file_name("");
    output_of(Command::new("docker").args(["build", "--quiet", "--tag", &tag]).arg(context))?;
    execute(Command::new("docker").args(["save", &tag, "--output"]).arg(&archive))?;
    output_of(Command::new("docker").args(["rmi", &tag]))?;
    execute(Command::new("tar").arg("-xf").arg(archive).current_dir(&saved))?;
    Ok(saved)
}

/// Adds the config and the layers of a saved image to the layout, and returns its manifest.
fn import(layout: &Path, saved: &Path, architecture: Architecture) -> Result<Value> {
    let read_json = |file: PathBuf| -> Result<Value> { Ok(serde_json::from_slice(&fs::read(file)?)?) };
    let file = |name: &Value| name.as_str().map(|name| saved.join(name)).context("docker has saved no image");
    let listing = &read_json(saved.join("manifest.json"))?[0];

    let mut config = read_json(file(&listing["Config"])?)?;
    config["architecture"] = architecture.package_name.into();
    config.as_object_mut().context("a config is an object")?.remove("variant");

    let mut layers = Vec::new();
    for layer in elements(&listing["Layers"]) {
        // Some versions of Docker save compressed layers. With these options, gzip passes the others through.
        let plain = saved.join("layer");
        let mut decompress = Command::new("gzip");
        decompress.args(["--decompress", "--force", "--stdout"]).stdin(File::open(file(layer)?)?);
        execute(decompress.stdout(File::create(&plain)?))?;
        execute(Command::new("gzip").arg("--no-name").arg(&plain))?;
        layers.push(add_file(layout, LAYER_TYPE, &plain.with_extension("gz"))?);
    }
    let config = add_json(layout, CONFIG_TYPE, &config)?;
    Ok(json!({"schemaVersion": 2, "mediaType": MANIFEST_TYPE, "config": config, "layers": layers}))
}

fn index(manifests: &[Value]) -> Value {
    json!({"schemaVersion": 2, "mediaType": INDEX_TYPE, "manifests": manifests})
}

fn add_json(layout: &Path, media_type: &str, value: &Value) -> Result<Value> {
    let file = layout.join("next");
    fs::write(&file, value.to_string())?;
    add_file(layout, media_type, &file)
}

/// Moves a file into the layout, and returns its descriptor.
fn add_file(layout: &Path, media_type: &str, file: &Path) -> Result<Value> {
    let printed = output_of(Command::new("sha256sum").stdin(File::open(file)?))?;
    let (hash, _) = printed.split_once(' ').context("sha256sum has printed no hash")?;
    let size = file.metadata()?.len();
    let descriptor = json!({"mediaType": media_type, "digest": format!("sha256:{hash}"), "size": size});
    fs::rename(file, layout.join(blob_path(&descriptor)))?;
    Ok(descriptor)
}

fn blob_path(descriptor: &Value) -> String {
    format!("blobs/{}", descriptor["digest"].as_str().expect("a descriptor has a digest").replace(':', "/"))
}

fn elements(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}
