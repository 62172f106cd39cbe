package main

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"
)

const localRepository = "localhost/ashlar"

var validRepository = regexp.MustCompile(`^([[:alnum:].-]+(:\d+)?/)?[a-z0-9]+([._/-]+[a-z0-9]+)*$`)

// release is what the flags ask for.
type release struct {
	arches, formats                  []string
	version, binary, out, repository string

	date time.Time
}

func (r *release) wants(formats ...string) bool {
	return slices.ContainsFunc(formats, func(format string) bool { return slices.Contains(r.formats, format) })
}

// prepare checks the flags, and finds the date and the version.
func (r *release) prepare() (err error) {
	for _, format := range r.formats {
		if !slices.Contains([]string{"deb", "rpm", "image", "rootfs", "chart", "sbom"}, format) {
			return fmt.Errorf("-formats %q: want deb, rpm, image, rootfs, chart or sbom", format)
		}
	}
	if _, err := os.Stat(settings); err != nil {
		return fmt.Errorf("%w: run this at the top of the repository", err)
	}
	if r.date, err = commitTime(); err == nil && r.version == "" {
		r.version, err = versionOf(r.date)
	}
	switch {
	case err != nil:
		return err
	case !validVersion.MatchString(r.version), r.wants("chart") && chartVersion(r.version) == "":
		return fmt.Errorf("-version %q: want one such as 4.0.1 or 4.1.0-rc.1", r.version)
	case !validRepository.MatchString(r.repository):
		return fmt.Errorf("-image %q: want a lower-case name without a tag, such as %s", r.repository, localRepository)
	case slices.Contains(r.arches, ""), r.binary != "" && len(r.arches) > 1:
		return errors.New("-arch: want a list such as amd64,arm64, and only one with -binary")
	}
	return nil
}

// build works outside the repository, because Go records in the binary whether that has new files.
func (r release) build() error {
	if err := r.prepare(); err != nil {
		return err
	}
	work, err := os.MkdirTemp("", "ashlar-release-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	if r.wants("chart") {
		if err := r.packChart(work); err != nil {
			return fmt.Errorf("chart: %w", err)
		}
	}
	if r.wants("deb", "rpm", "image", "rootfs", "sbom") {
		for _, arch := range r.arches {
			if err := r.buildFor(arch, work); err != nil {
				return fmt.Errorf("%s: %w", arch, err)
			}
		}
	}
	return deliver(work, r.out)
}

func (r *release) buildFor(arch, work string) error {
	stage, err := os.MkdirTemp(work, "stage-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(stage)
	if r.binary != "" {
		_, err = run(nil, "cp", r.binary, stage+"/ashlar")
	} else {
		err = compile(stage, arch, r.version)
	}
	if err == nil && r.wants("deb", "rpm") {
		err = generate(stage, arch, r.date)
	}
	if err == nil && r.wants("deb", "rpm", "image", "rootfs") {
		err = licences(stage, arch)
	}
	if err != nil {
		return err
	}
	for _, format := range r.formats {
		name := filepath.Join(work, fmt.Sprintf("ashlar-%s_%s_%s", format, r.version, arch))
		switch format {
		case "image":
			err = image(name+".tar", r.repository, arch, r.version, stage, r.date)
		case "rootfs":
			err = errors.Join(rootFS(name+".tar", arch, stage, r.date), minioLayer(name+".minio-layer", r.date))
		case "sbom":
			err = sbom(name+".cdx.json", stage+"/ashlar", r.version, r.date)
		case "deb", "rpm":
			err = pack(format, arch, r.version, stage, work, r.date)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", format, err)
		}
	}
	return nil
}

// deliver copies the results to out, and writes their checksums.
func deliver(work, out string) error {
	files, err := os.ReadDir(work)
	if err := errors.Join(err, os.MkdirAll(out, 0o755)); err != nil {
		return err
	}
	var sums []byte
	for _, f := range files {
		content, err := os.ReadFile(filepath.Join(work, f.Name()))
		if err == nil {
			err = os.WriteFile(filepath.Join(out, f.Name()), content, 0o644)
		}
		if err != nil {
			return err
		}
		sums = fmt.Appendf(sums, "%x  %s\n", sha256.Sum256(content), f.Name())
		fmt.Println("created", filepath.Join(out, f.Name()))
	}
	return os.WriteFile(filepath.Join(out, "SHA256SUMS"), sums, 0o644)
}
