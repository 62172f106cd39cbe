package main

import (
	"flag"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ashlar/daemon"
	"ashlar/placement"
	"ashlar/s3gw"
)

var writeSurface = flag.String("surface.write", "", "write the commands, flags, keys, fields and metrics to this file, as the baseline of a release")

// releasedSurface lists what the previous release offers, one item in a line.
const releasedSurface = "testdata/version-6.txt"

// TestReleasedSurfaceIsKept fails when a command, flag, configuration key, JSON field or metric of that release is gone.
func TestReleasedSurfaceIsKept(t *testing.T) {
	now := slices.Concat(commandSurface(root(), "ashlar"), keySurface(reflect.TypeFor[placement.Config](), "placement.toml "),
		keySurface(reflect.TypeFor[daemon.Config](), "daemon.toml "), keySurface(reflect.TypeFor[s3gw.Config](), "gateway.toml "),
		sourceSurface(t, repository))
	slices.Sort(now)
	now = slices.Compact(now)
	if *writeSurface != "" {
		if err := os.WriteFile(*writeSurface, []byte(strings.Join(now, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	released, err := os.ReadFile(releasedSurface)
	if err != nil {
		t.Fatal(err)
	}
	for item := range strings.SplitSeq(strings.TrimSpace(string(released)), "\n") {
		if !offers(now, item) {
			t.Errorf("%q no longer exists: keep it, or remove it from %s, with an upgrade step in the changelog if users see it", item, releasedSurface)
		}
	}
}

// commandSurface lists a command, its flags and all commands below it, under each of their names.
func commandSurface(cmd *cobra.Command, path string) []string {
	items := []string{path}
	add := func(f *pflag.Flag) {
		value := " VALUE"
		if f.NoOptDefVal != "" {
			value = ""
		}
		items = append(items, path+" --"+f.Name+value)
		if f.Shorthand != "" {
			items = append(items, path+" -"+f.Shorthand+value)
		}
	}
	cmd.LocalFlags().VisitAll(add)
	cmd.InheritedFlags().VisitAll(add)
	for _, sub := range cmd.Commands() {
		for _, name := range append([]string{sub.Name()}, sub.Aliases...) {
			items = append(items, commandSurface(sub, path+" "+name)...)
		}
	}
	return items
}

// keySurface lists the TOML keys of a type and of its tables.
func keySurface(t reflect.Type, prefix string) (items []string) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice || t.Kind() == reflect.Map {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return nil
	}
	for f := range t.Fields() {
		switch key, _, _ := strings.Cut(f.Tag.Get("toml"), ","); {
		case key == "" && f.Anonymous:
			items = append(items, keySurface(f.Type, prefix)...)
		case key != "" && key != "-" && f.IsExported():
			items = append(append(items, prefix+key), keySurface(f.Type, prefix+key+".")...)
		}
	}
	return items
}
