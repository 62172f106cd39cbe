// Command package builds the deb and the rpm package of Ashlar, and its container image:
//
//	go run ./tools/package                     # into dist/, for this machine's architecture
//	go run ./tools/package -arch arm64 -version 2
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
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

const settings = "tools/package/nfpm.yaml"

func main() {
	arch := flag.String("arch", runtime.GOARCH, "architecture, as Go names it")
	version := flag.String("version", "", "version; without it the last release and the commit")
	binary := flag.String("binary", "", "an ashlar that was built already, instead of building it")
	out := flag.String("out", "dist", "directory for the packages")
	formats := flag.String("formats", "deb,rpm,image", "what to build; rootfs is the image's files, for the Dockerfile")
	flag.Parse()
	if err := build(*arch, *version, *binary, *out, strings.Split(*formats, ",")); err != nil {
		fmt.Fprintln(os.Stderr, "package:", err)
		os.Exit(1)
	}
}

func build(arch, version, binary, out string, formats []string) error {
	for _, format := range formats {
		if !slices.Contains([]string{"deb", "rpm", "image", "rootfs"}, format) {
			return fmt.Errorf("-formats %q: want deb, rpm, image or rootfs", format)
		}
	}
	if _, err := os.Stat(settings); err != nil {
		return fmt.Errorf("%w: run this at the top of the repository", err)
	}
	date, err := commitTime()
	if err != nil {
		return err
	}
	if version == "" {
		if version, err = versionOf(date); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(out, 0o755); err != nil {
		return err
	}
	stage, err := os.MkdirTemp(out, ".stage-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(stage)
	if binary != "" {
		_, err = run(nil, "cp", binary, stage+"/ashlar")
	} else {
		err = compile(stage, arch, version)
	}
	if err != nil {
		return err
	}
	if slices.Contains(formats, "deb") || slices.Contains(formats, "rpm") {
		if err := generate(stage, arch, date); err != nil {
			return err
		}
	}
	if err := licences(stage); err != nil {
		return err
	}
	for _, format := range formats {
		archive := filepath.Join(out, fmt.Sprintf("ashlar-%s_%s_%s.tar", format, version, arch))
		switch format {
		case "image":
			err = image(archive, arch, version, stage, date)
		case "rootfs":
			err = rootFS(archive, arch, stage, date)
		default:
			err = pack(format, arch, version, stage, out, date)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", format, err)
		}
	}
	return nil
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

func commitTime() (time.Time, error) {
	text := os.Getenv("SOURCE_DATE_EPOCH")
	if text == "" {
		var err error
		if text, err = run(nil, "git", "log", "-1", "--format=%ct"); err != nil {
			return time.Time{}, fmt.Errorf("%w: outside a clone set SOURCE_DATE_EPOCH and -version", err)
		}
	}
	seconds, err := strconv.ParseInt(text, 10, 64)
	return time.Unix(seconds, 0).UTC(), err
}

// versionOf names a build between releases: it is newer than the last one.
func versionOf(date time.Time) (string, error) {
	text, err := os.ReadFile("CHANGELOG.md")
	if err != nil {
		return "", err
	}
	release := regexp.MustCompile(`(?m)^## Version (\S+)`).FindSubmatch(text)
	if release == nil {
		return "", errors.New("CHANGELOG.md names no release: set -version")
	}
	commit, err := run(nil, "git", "rev-parse", "--short=8", "HEAD")
	return string(release[1]) + "+" + date.Format("20060102150405") + "." + commit, err
}

func compile(stage, arch, version string) error {
	_, err := run([]string{"CGO_ENABLED=0", "GOFLAGS=", "GOOS=linux", "GOARCH=" + arch},
		"go", "build", "-trimpath", "-ldflags=-s -w -X main.version="+version, "-o", stage+"/ashlar", "./tools/ashlar")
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

// pack writes one package. nfpm prints its path.
func pack(format, arch, version, stage, out string, date time.Time) error {
	text, err := os.ReadFile(settings)
	if err != nil {
		return err
	}
	values := map[string]string{"ARCH": arch, "VERSION": version, "OUT": stage, "ZSH": "/usr/share/zsh/vendor-completions"}
	if format == "rpm" {
		values["ZSH"] = "/usr/share/zsh/site-functions"
	}
	config := filepath.Join(stage, "nfpm.yaml")
	text = []byte(os.Expand(string(text), func(name string) string { return values[name] }))
	if err := os.WriteFile(config, text, 0o644); err != nil {
		return err
	}
	said, err := run([]string{epoch(date)}, "go", "tool", "-modfile=tools/package/nfpm.mod", "nfpm", "package", "--config", config, "--packager", format, "--target", out)
	fmt.Println(said)
	return err
}

// epoch is how tools are told the time that files get.
func epoch(date time.Time) string { return "SOURCE_DATE_EPOCH=" + strconv.FormatInt(date.Unix(), 10) }
