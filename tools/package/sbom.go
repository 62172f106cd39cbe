package main

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"debug/buildinfo"
	"fmt"
	"net/url"
	"os"
	"runtime/debug"
	"strings"
	"time"

	cdx "github.com/CycloneDX/cyclonedx-go"
	"github.com/google/uuid"
)

// sbom lists what the linker has recorded in the binary. go.mod also has the modules of tests.
func sbom(path, binary, version string, date time.Time) error {
	content, err := os.ReadFile(binary)
	if err != nil {
		return err
	}
	info, err := buildinfo.Read(bytes.NewReader(content))
	if err != nil {
		return err
	}
	var (
		components []cdx.Component
		references []string
		properties []cdx.Property
	)
	// Vulnerability databases know the standard library under this name.
	for _, m := range append(info.Deps, &debug.Module{Path: "stdlib", Version: strings.TrimPrefix(info.GoVersion, "go")}) {
		m = cmp.Or(m.Replace, m)
		purl := "pkg:golang/" + m.Path + "@" + url.QueryEscape(m.Version)
		c := cdx.Component{BOMRef: purl, Type: cdx.ComponentTypeLibrary, Name: m.Path, Version: m.Version, PackageURL: purl}
		if m.Sum != "" {
			c.Properties = &[]cdx.Property{{Name: "go:sum", Value: m.Sum}}
		}
		components, references = append(components, c), append(references, purl)
	}
	for _, s := range info.Settings {
		properties = append(properties, cdx.Property{Name: "go:build:" + s.Key, Value: s.Value})
	}
	bom, sum := cdx.NewBOM(), fmt.Sprintf("%x", sha256.Sum256(content))
	bom.SerialNumber = uuid.NewSHA1(uuid.Nil, []byte(sum+version)).URN()
	bom.Metadata = &cdx.Metadata{Timestamp: date.Format(time.RFC3339), Component: &cdx.Component{
		BOMRef: "ashlar", Type: cdx.ComponentTypeApplication, Name: "ashlar", Version: version, Properties: &properties,
		Hashes: &[]cdx.Hash{{Algorithm: cdx.HashAlgoSHA256, Value: sum}}, Licenses: &cdx.Licenses{{License: &cdx.License{ID: "Apache-2.0"}}},
	}}
	bom.Components, bom.Dependencies = &components, &[]cdx.Dependency{{Ref: "ashlar", Dependencies: &references}}
	var text bytes.Buffer
	if err := cdx.NewBOMEncoder(&text, cdx.BOMFileFormatJSON).SetPretty(true).EncodeVersion(bom, cdx.SpecVersion1_6); err != nil {
		return err
	}
	return os.WriteFile(path, text.Bytes(), 0o644)
}
