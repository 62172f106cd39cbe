package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// sourceSurface lists the fields of the objects that the source below dir encodes or decodes, and the metrics
// that its manual describes.
func sourceSurface(t *testing.T, dir string) (items []string) {
	t.Helper()
	manual, err := os.ReadFile(filepath.Join(dir, "docs/reference/metrics.md"))
	if err != nil {
		t.Fatal(err)
	}
	err = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil || path == dir:
			return err
		case e.IsDir() && (e.Name()[0] == '.' || e.Name() == "rigs" || e.Name() == "testdata" || strings.HasSuffix(e.Name(), "test")):
			return fs.SkipDir
		case filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go") || strings.HasSuffix(path, ".pb.go"):
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err == nil {
			items = slices.Concat(items, objectSurface(file), metricsOutsideTables(file, string(manual)))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return append(items, metricSurface(string(manual))...)
}

// objectSurface has an item such as "json health.Disk: id name" for each struct with tags. The tag "key" is
// that of provision files.
func objectSurface(file *ast.File) (items []string) {
	name := ""
	for n := range ast.Preorder(file) {
		switch n := n.(type) {
		case *ast.FuncDecl:
			name = n.Name.Name
		case *ast.TypeSpec:
			name = n.Name.Name
		case *ast.StructType:
			for _, format := range []string{"json", "toml", "key"} {
				if fields := taggedFields(n, format); len(fields) > 0 {
					items = append(items, format+" "+file.Name.Name+"."+name+": "+strings.Join(fields, " "))
				}
			}
		}
	}
	return items
}

func taggedFields(s *ast.StructType, format string) (names []string) {
	for _, f := range s.Fields.List {
		if f.Tag == nil {
			continue
		}
		tag, _ := strconv.Unquote(f.Tag.Value) // the parser has accepted it
		value, tagged := reflect.StructTag(tag).Lookup(format)
		switch name, _, _ := strings.Cut(value, ","); {
		case !tagged || name == "-":
		case name != "":
			names = append(names, name)
		default:
			for _, id := range f.Names {
				names = append(names, id.Name)
			}
		}
	}
	slices.Sort(names)
	return names
}

var metricRow = regexp.MustCompile("(?m)^\\| `(\\w+)` \\| (\\w+) \\|([^|]*)\\|")

// metricSurface lists the metrics in the manual's tables, with their types and labels. The tests of each service
// compare those tables with what it exports.
func metricSurface(manual string) (items []string) {
	for _, row := range metricRow.FindAllStringSubmatch(manual, -1) {
		items = append(items, "metric "+row[1]+" "+row[2])
		for label := range strings.FieldsSeq(strings.NewReplacer("`", "", ",", "").Replace(row[3])) {
			items = append(items, "metric "+row[1]+" label "+label)
		}
	}
	return items
}

// metricsOutsideTables lists the metrics that a file defines, and that the manual has only in its text.
func metricsOutsideTables(file *ast.File, manual string) (items []string) {
	for n := range ast.Preorder(file) {
		if literal, ok := n.(*ast.BasicLit); ok && strings.HasPrefix(literal.Value, `"ashlar_`) {
			name := strings.Trim(literal.Value, `"`)
			if strings.Contains(manual, "`"+name+"`") && !strings.Contains(manual, "\n| `"+name+"`") {
				items = append(items, "metric "+name)
			}
		}
	}
	return items
}

// offers reports whether the sorted items have one of a release. An object may have gained fields, and may have
// another name in Go.
func offers(items []string, released string) bool {
	if _, found := slices.BinarySearch(items, released); found {
		return true
	}
	object, fields, isObject := strings.Cut(released, ": ")
	format, _, _ := strings.Cut(object, " ")
	return isObject && slices.ContainsFunc(items, func(item string) bool {
		if !strings.HasPrefix(item, format+" ") {
			return false
		}
		present := strings.Fields(item)[2:]
		return !slices.ContainsFunc(strings.Fields(fields), func(f string) bool { return !slices.Contains(present, f) })
	})
}

func TestLostFieldsAndMetricsAreFound(t *testing.T) {
	const source = "package p\ntype Renamed struct {\nA int `json:\"a\"`\nB int `json:\"b,omitempty\"`\nC int `json:\"-\"`\n}\n" +
		"type Other struct { C int `json:\"c\" toml:\"d\"` }\nvar _, _ = \"ashlar_info\", \"ashlar_secret\""
	const manual = "All export `ashlar_info` and `ashlar_gone`.\n| `ashlar_up` | gauge | `host`, `zone` | Help. |\n"
	file, err := parser.ParseFile(token.NewFileSet(), "p.go", source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	items := slices.Concat(objectSurface(file), metricSurface(manual), metricsOutsideTables(file, manual))
	slices.Sort(items)
	for released, want := range map[string]bool{
		"json q.T: a b": true, "json q.T: b": true, "json q.T: a c": false, "json q.T: d": false, "toml q.T: d": true,
		"metric ashlar_up gauge": true, "metric ashlar_up counter": false, "metric ashlar_up label zone": true,
		"metric ashlar_up label rack": false, "metric ashlar_info": true, "metric ashlar_gone": false,
	} {
		if got := offers(items, released); got != want {
			t.Errorf("%q is offered: %t, want %t", released, got, want)
		}
	}
}
