//go:build kubernetes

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

// buildImages writes the pause image, and Ashlar's with the tags "latest" and "4.0.1".
func buildImages(t *testing.T, dir string) {
	program := *binary
	if program == "" {
		program = dir + "/ashlar"
		t.Setenv("CGO_ENABLED", "0")
		run(t, "go", "build", "-ldflags=-s -w", "-o", program, "ashlar/tools/ashlar")
	}
	run(t, "go", "-C", repository, "run", "./tools/package", "-formats", "image", "-binary", program, "-version", "4.0.1", "-out", dir+"/images")

	pause, err := exec.LookPath("catatonit")
	check(t, err)
	run(t, "tar", "-chf", dir+"/pause.tar", "-C", filepath.Dir(pause), "catatonit")
	layer, err := tarball.LayerFromFile(dir + "/pause.tar")
	check(t, err)
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{Entrypoint: []string{"/catatonit", "-P"}}})
	check(t, err)
	image, err = mutate.AppendLayers(image, layer)
	check(t, err)
	check(t, tarball.WriteToFile(dir+"/images/pause.tar", name.MustParseReference("localhost/pause:1"), image))
}
