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

var writeSurface = flag.String("surface.write", "", "write the commands, flags and configuration keys to this file, as the baseline of a release")

// releasedSurfaces list what each release offers, one item in a line.
var releasedSurfaces = []string{"testdata/version-2.txt", "testdata/version-3.txt", "testdata/version-4.txt", "testdata/version-5.txt", "testdata/version-6.txt"}

// TestReleasedSurfaceIsKept fails when a command, flag or configuration key of a release is gone.
func TestReleasedSurfaceIsKept(t *testing.T) {
	now := slices.Concat(commandSurface(root(), "ashlar"), keySurface(reflect.TypeFor[placement.Config](), "placement.toml "),
		keySurface(reflect.TypeFor[daemon.Config](), "daemon.toml "), keySurface(reflect.TypeFor[s3gw.Config](), "gateway.toml "))
	slices.Sort(now)
	if *writeSurface != "" {
		if err := os.WriteFile(*writeSurface, []byte(strings.Join(now, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	for _, file := range releasedSurfaces {
		released, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for item := range strings.SplitSeq(strings.TrimSpace(string(released)), "\n") {
			if _, found := slices.BinarySearch(now, item); !found {
				t.Errorf("%q is in %s and no longer exists: keep it, as an alias if necessary", item, file)
			}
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
