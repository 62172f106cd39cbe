package main

import (
	"archive/tar"
	"bytes"
	"debug/elf"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/crypto/x509roots/fallback/bundle"

	"ashlar/tools/internal/minioimage/minioshell"
)

// imageUser is the usual id of an unprivileged user in images without a distribution.
const imageUser = 65532

// imageConfig is what the Dockerfile says too.
var imageConfig = v1.Config{
	User:         fmt.Sprintf("%d:%[1]d", imageUser),
	Env:          []string{"PATH=/usr/bin"},
	Entrypoint:   []string{"/usr/bin/ashlar"},
	Cmd:          []string{"container"},
	WorkingDir:   "/",
	Volumes:      map[string]struct{}{"/data": {}},
	ExposedPorts: map[string]struct{}{"9000/tcp": {}},
	Healthcheck: &v1.HealthConfig{
		Test: []string{"CMD", "/usr/bin/ashlar", "container", "health"}, Interval: 10 * time.Second, Timeout: 10 * time.Second, StartPeriod: 30 * time.Minute, Retries: 3,
	},
}

// minioTag names the variant that takes the place of MinIO's image. Like that, it runs as root,
// because Docker creates the directory of a bind mount for root.
const minioTag = "minio"

func minioConfig() v1.Config {
	config := imageConfig
	config.User, config.Cmd = "0:0", []string{"server"}
	config.Env = []string{"PATH=/usr/local/bin:/usr/bin"}
	return config
}

// minioLayer has the programs that Compose files run in MinIO's image, and directories to which
// any user can write.
func minioLayer(path string, date time.Time) error {
	link := func(name, target string) entry {
		return entry{Header: tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: target, Mode: 0o777}}
	}
	dir := func(name string, mode int64) entry {
		return entry{Header: tar.Header{Typeflag: tar.TypeDir, Name: name, Mode: mode}}
	}
	entries := []entry{
		link("bin", "usr/bin"), dir("bitnami/", 0o755), dir("bitnami/minio/", 0o755), dir("bitnami/minio/data/", 0o777), dir("data/", 0o777),
		file("etc/passwd", 0o644, passwd("/root")), dir("opt/", 0o755), link("opt/bin", "../usr/bin"), dir("root/", 0o755), dir("usr/", 0o755), dir("usr/bin/", 0o755),
	}
	script := func(name, command string) entry {
		return file("opt/bitnami/scripts/minio/"+name, 0o755, []byte("#!/bin/sh\n"+command+"\n"))
	}
	entries = append(entries, dir("usr/local/", 0o755), dir("usr/local/bin/", 0o755), dir("opt/bitnami/", 0o755),
		link("opt/bitnami/minio", "../../usr"), link("opt/bitnami/minio-client", "../../usr"),
		dir("opt/bitnami/scripts/", 0o755), dir("opt/bitnami/scripts/minio/", 0o755),
		script("entrypoint.sh", `exec "$@"`), script("run.sh", `exec minio server "$@"`))
	for _, name := range minioshell.Names {
		entries = append(entries, link("usr/bin/"+name, "ashlar"))
	}
	return writeTar(path, entries, date)
}

func passwd(rootHome string) []byte {
	return fmt.Appendf(nil, "root:x:0:0::%s:/sbin/nologin\nashlar:x:%d:%[2]d::/:/sbin/nologin\n", rootHome, imageUser)
}

type entry struct {
	tar.Header
	content []byte
}

func file(name string, mode int64, content []byte) entry {
	return entry{tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: mode, Size: int64(len(content))}, content}
}

func writeTar(path string, entries []entry, date time.Time) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	w := tar.NewWriter(f)
	for _, e := range entries {
		e.ModTime = date
		if err = w.WriteHeader(&e.Header); err == nil {
			_, err = w.Write(e.content)
		}
		if err != nil {
			break
		}
	}
	return errors.Join(err, w.Close(), f.Close())
}

// rootFS writes the layer with the binary.
func rootFS(path, arch, stage string, date time.Time) error {
	binary, errBinary := os.ReadFile(stage + "/ashlar")
	licence, errLicence := os.ReadFile("LICENSE")
	others, errOthers := os.ReadFile(stage + "/third-party.gz")
	if err := errors.Join(errBinary, errLicence, errOthers); err != nil {
		return err
	}
	program, err := elf.NewFile(bytes.NewReader(binary))
	if err != nil {
		return err
	}
	if program.Machine != map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64}[arch] ||
		slices.ContainsFunc(program.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP }) {
		return fmt.Errorf("the binary would not run with -arch %s: the image needs one for amd64 or arm64, built with CGO_ENABLED=0", arch)
	}
	var authorities []byte // for imports, replication and OpenID Connect
	for root := range bundle.Roots() {
		if root.Constraint == nil { // PEM cannot express one
			authorities = append(authorities, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	var entries []entry
	for _, dir := range []string{"etc/", "etc/ssl/", "etc/ssl/certs/", "usr/", "usr/bin/", "usr/share/", "usr/share/doc/", "usr/share/doc/ashlar/", "var/", "var/lib/"} {
		entries = append(entries, entry{Header: tar.Header{Typeflag: tar.TypeDir, Name: dir, Mode: 0o755}})
	}
	return writeTar(path, append(entries,
		entry{Header: tar.Header{Typeflag: tar.TypeDir, Name: "data/", Mode: 0o755, Uid: imageUser, Gid: imageUser}},
		entry{Header: tar.Header{Typeflag: tar.TypeDir, Name: "tmp/", Mode: 0o1777}},
		entry{Header: tar.Header{Typeflag: tar.TypeSymlink, Name: "etc/ashlar", Linkname: "/data/config", Mode: 0o777}},
		entry{Header: tar.Header{Typeflag: tar.TypeSymlink, Name: "var/lib/ashlar", Linkname: "/data/state", Mode: 0o777}},
		file("etc/passwd", 0o644, passwd("/")),
		file("etc/group", 0o644, fmt.Appendf(nil, "root:x:0:\nashlar:x:%d:\n", imageUser)),
		file("etc/ssl/certs/ca-certificates.crt", 0o644, authorities),
		file("usr/bin/ashlar", 0o755, binary),
		file("usr/share/doc/ashlar/copyright", 0o644, licence),
		file("usr/share/doc/ashlar/third-party.gz", 0o644, others),
	), date)
}

func openLayer(path string) (v1.Layer, error) {
	return tarball.LayerFromOpener(func() (io.ReadCloser, error) { return os.Open(path) }, tarball.WithMediaType(types.OCILayer), tarball.WithCompressedCaching)
}

// variant is one image of the archive.
type variant struct {
	config v1.Config
	layers []v1.Layer
	names  []string
}

// add writes the variant into an OCI layout, and returns its entry for Docker's manifest.json.
func (v variant) add(dir layout.Path, arch, version string, date time.Time) (tarball.Descriptor, error) {
	var none tarball.Descriptor
	v.config.Labels = map[string]string{"org.opencontainers.image.title": "Ashlar", "org.opencontainers.image.version": version, "org.opencontainers.image.licenses": "Apache-2.0"}
	img, err := mutate.ConfigFile(mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON),
		&v1.ConfigFile{OS: "linux", Architecture: arch, Created: v1.Time{Time: date}, Config: v.config, RootFS: v1.RootFS{Type: "layers"}})
	if err != nil {
		return none, err
	}
	for _, layer := range v.layers {
		if img, err = mutate.Append(img, mutate.Addendum{Layer: layer, History: v1.History{Created: v1.Time{Time: date}, CreatedBy: "tools/package"}}); err != nil {
			return none, err
		}
	}
	for _, name := range v.names {
		err := dir.AppendImage(img, layout.WithPlatform(v1.Platform{OS: "linux", Architecture: arch}),
			layout.WithAnnotations(map[string]string{"org.opencontainers.image.ref.name": name, "io.containerd.image.name": name}))
		if err != nil {
			return none, err
		}
	}
	manifest, err := img.Manifest()
	if err != nil {
		return none, err
	}
	const blobs = "blobs/sha256/"
	forDocker := tarball.Descriptor{Config: blobs + manifest.Config.Digest.Hex, RepoTags: v.names}
	for _, layer := range manifest.Layers {
		forDocker.Layers = append(forDocker.Layers, blobs+layer.Digest.Hex)
	}
	return forDocker, nil
}

// image writes an OCI layout with both variants as a tar file. It also has the manifest.json that
// `docker load` needs without the containerd image store.
func image(path, repository, arch, version, stage string, date time.Time) error {
	if err := errors.Join(rootFS(stage+"/layer.tar", arch, stage, date), minioLayer(stage+"/minio.tar", date)); err != nil {
		return err
	}
	base, errBase := openLayer(stage + "/layer.tar")
	links, errLinks := openLayer(stage + "/minio.tar")
	dir, errDir := layout.Write(stage+"/image", empty.Index)
	if err := errors.Join(errBase, errLinks, errDir); err != nil {
		return err
	}
	versioned := repository + ":" + imageTag(version)
	var manifest tarball.Manifest
	for _, v := range []variant{
		{imageConfig, []v1.Layer{base}, slices.Compact([]string{versioned, repository + ":latest"})},
		{minioConfig(), []v1.Layer{base, links}, []string{versioned + "-" + minioTag, repository + ":" + minioTag}},
	} {
		added, err := v.add(dir, arch, version, date)
		if err != nil {
			return err
		}
		manifest = append(manifest, added)
	}
	forDocker, err := json.Marshal(manifest)
	if err != nil {
		return err
	}
	entries, files := []entry{file("manifest.json", 0o644, forDocker)}, os.DirFS(string(dir))
	err = fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if d.IsDir() {
			entries = append(entries, entry{Header: tar.Header{Typeflag: tar.TypeDir, Name: name + "/", Mode: 0o755}})
			return nil
		}
		content, err := fs.ReadFile(files, name)
		entries = append(entries, file(name, 0o644, content))
		return err
	})
	if err == nil {
		err = writeTar(path, entries, date)
	}
	return err
}
