//go:build integration && kubernetes

package kubernetes

import (
	"flag"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

var binary = flag.String("binary", "", "absolute `path` of an ashlar that was built already")

// buildImages writes the pause image, Ashlar's with the tags "latest" and "4.0.1", and the chart of that version.
func buildImages(t *testing.T, dir string) {
	program := *binary
	if program == "" {
		program = dir + "/ashlar"
		t.Setenv("CGO_ENABLED", "0")
		run(t, "go", "run", "-exec", "cp -t '"+dir+"'", "ashlar/tools/ashlar") // unlike go build, it caches the binary
	}
	run(t, "go", "-C", repository, "run", "./tools/package", "-formats", "image,chart", "-binary", program, "-version", "4.0.1", "-out", dir+"/images")

	pause, err := exec.LookPath("catatonit")
	check(t, err)
	run(t, "tar", "-chf", dir+"/pause.tar", "-C", filepath.Dir(pause), "catatonit")
	writeImage(t, dir+"/images/pause.tar", "localhost/pause:1", v1.Config{Entrypoint: []string{"/catatonit", "-P"}}, dir+"/pause.tar")
}

func writeImage(t *testing.T, path, reference string, config v1.Config, files string, options ...tarball.LayerOption) {
	layer, err := tarball.LayerFromFile(files, options...)
	check(t, err)
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH, RootFS: v1.RootFS{Type: "layers"}, Config: config})
	check(t, err)
	image, err = mutate.AppendLayers(image, layer)
	check(t, err)
	tag, err := name.NewTag(reference)
	check(t, err)
	check(t, tarball.WriteToFile(path, tag, image))
}
