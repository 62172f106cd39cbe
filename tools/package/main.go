// Command package builds a release of Ashlar: packages, images, the chart, SBOMs and checksums.
//
//	go run ./tools/package                     # into dist/, for this machine's architecture
//	go run ./tools/package -arch amd64,arm64
//	go run ./tools/package -formats image      # see image.go; needs no Docker
//
// nfpm.yaml says what is in the packages, scripts/ what happens when they are installed, upgraded
// and removed. The binary, the man pages, the completions and the example configurations
// are made from the sources around it. The same commit and Go release give the same bytes.
//
// nfpm packs. nfpm.mod has its modules, so that they are no dependencies of the product.
// To update it: go get -modfile=tools/package/nfpm.mod -tool github.com/goreleaser/nfpm/v2/cmd/nfpm@VERSION
package main

import (
	"compress/gzip"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"
)

const settings = "tools/package/nfpm.yaml"

func main() {
	var r release
	arches := flag.String("arch", runtime.GOARCH, "architectures as Go names them, with commas")
	formats := flag.String("formats", "deb,rpm,image,chart,sbom", "what to build; rootfs is the image's files, for the Dockerfile")
	flag.StringVar(&r.version, "version", "", "version; without it that of "+versionFile+", and between releases the commit")
	flag.StringVar(&r.binary, "binary", "", "an ashlar that was built already, for tests: it keeps its own version")
	flag.StringVar(&r.out, "out", "dist", "directory for the results")
	flag.StringVar(&r.repository, "image", localRepository, "name of the image, without a tag")
	flag.Parse()
	if flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}
	r.arches, r.formats = strings.Split(*arches, ","), strings.Split(*formats, ",")
	if err := r.build(); err != nil {
		fmt.Fprintln(os.Stderr, "package:", err)
		os.Exit(1)
	}
}

// run returns what a command printed.
func run(env []string, name string, args ...string) (string, error) {
	cmd := exec.Command(name, args...)
	cmd.Env = append(os.Environ(), env...)
	cmd.Stderr = os.Stderr
	b, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", name, strings.Join(args, " "), err)
	}
	return strings.TrimSpace(string(b)), nil
}

// goEnv overrides the builder's own settings, which would change the binary.
func goEnv(arch string) []string {
	return []string{"CGO_ENABLED=0", "GOOS=linux", "GOARCH=" + arch, "GOFLAGS=-mod=readonly", "GOWORK=off",
		"GOAMD64=v1", "GOARM64=v8.0", "GOEXPERIMENT=", "GOFIPS140=off"}
}

func compile(stage, arch, version string) error {
	_, err := run(goEnv(arch), "go", "build", "-trimpath", "-ldflags=-s -w -X main.version="+version, "-o", stage+"/ashlar", "./tools/ashlar")
	return err
}

// generate lets the binary write its man pages, completions and examples. One for another
// architecture cannot.
func generate(stage, arch string, date time.Time) error {
	command := []string{stage + "/ashlar"}
	if arch != runtime.GOARCH {
		command = []string{"go", "run", "./tools/ashlar"}
	}
	command = append(command, "generate", stage)
	if _, err := run([]string{"CGO_ENABLED=0", epoch(date)}, command[0], command[1:]...); err != nil {
		return err
	}
	pages, err := filepath.Glob(stage + "/man/*")
	if err != nil {
		return err
	}
	for _, page := range pages {
		if err := compress(page); err != nil {
			return err
		}
	}
	return nil
}

// compress puts page.gz in the place of a page.
func compress(page string) error {
	text, err := os.ReadFile(page)
	if err != nil {
		return err
	}
	f, err := os.Create(page + ".gz")
	if err != nil {
		return err
	}
	defer f.Close()
	w, err := gzip.NewWriterLevel(f, gzip.BestCompression)
	if err != nil {
		return err
	}
	if _, err := w.Write(text); err != nil {
		return err
	}
	return errors.Join(w.Close(), os.Remove(page))
}

// pack writes one package.
func pack(format, arch, version, stage, out string, date time.Time) error {
	text, err := os.ReadFile(settings)
	if err != nil {
		return err
	}
	values := map[string]string{"ARCH": arch, "VERSION": packageVersion(version), "OUT": stage, "ZSH": "/usr/share/zsh/vendor-completions"}
	if format == "rpm" {
		values["ZSH"] = "/usr/share/zsh/site-functions"
	}
	config := filepath.Join(stage, "nfpm.yaml")
	text = []byte(os.Expand(string(text), func(name string) string { return values[name] }))
	if err := os.WriteFile(config, text, 0o644); err != nil {
		return err
	}
	_, err = run([]string{epoch(date)}, "go", "tool", "-modfile=tools/package/nfpm.mod", "nfpm", "package", "--config", config, "--packager", format, "--target", out)
	return err
}

// epoch is the environment variable that tells tools which time to give their files.
func epoch(date time.Time) string { return "SOURCE_DATE_EPOCH=" + strconv.FormatInt(date.Unix(), 10) }
