package layering

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// contextKey names a key of context.WithValue by the package that sets it, and by its type or variable.
type contextKey struct{ pkg, name string }

// permittedContextKeys has every context value of shipped code, and why it is not an argument.
//
// A context carries deadlines, tracing and the request's identity. A call that loses a value still
// compiles, so whatever decides durability, fencing or auditing is a parameter.
var permittedContextKeys = map[contextKey]string{
	// Tracing and scheduling.
	{"daemon/wire", "recorderKey"}:                "the trace of a request",
	{".", "ioClassKey"}:                           "the priority of disk I/O; like a deadline, it applies to all the work of a call",
	{"daemon/internal/callmem", "reservationKey"}: "the memory of a served call; it only makes the call wait",
	{"internal/diskstate", "effortKey"}:           "lets a read spare a drive with bad sectors; without it the read only takes longer",
	{".", "pacerKey"}:                             "lets the simulation slow down polling loops; it changes no result",

	// Who calls. net/http and gRPC hand this to a handler only through its context.
	{"bench/internal/floor", "sessionKey"}:          "the connection of a request",
	{"daemon/transport", "connKey"}:                 "the connection of a request",
	{"daemon/transport", "stateKey"}:                "the caller's certificate",
	{"s3gw/internal/https/tlsgather", "gatherKey"}:  "the connection of a request",
	{"s3gw", "connectionKey"}:                       "the connection of a request",
	{"s3gw/peer", "introductionKey"}:                "the client's address, as a proxy reports it",
	{"s3gw/internal/metadata/metadb", "sessionKey"}: "what the client has seen; without it, reads are linearizable",

	// Interfaces that have no parameter for an option.
	{"daemon/wire", "relayKey"}:    "routes one call of wire.Shards; callers use wire.BindRelay",
	{"daemon/wire", "knownSumKey"}: "returns a checksum through wire.Pieces; without it the server computes one",
	{"daemon/meta", "optionsKey"}:  "the meta.Options of one call, through a meta.Store that is not meta.Direct; callers use meta.Bind",

	{"s3gw/iam/oidc", "oauth2.HTTPClient"}: "the only way to give x/oauth2 an HTTP client",
}

func TestOnlyPermittedValuesTravelInContexts(t *testing.T) {
	p, err := parsePolicy(policyText)
	if err != nil {
		t.Fatal(err)
	}
	unused := maps.Clone(permittedContextKeys)
	err = filepath.WalkDir(tree, func(file string, e fs.DirEntry, err error) error {
		if err != nil || file == tree {
			return err
		}
		if e.IsDir() && (e.Name()[0] == '.' || e.Name() == "testdata") {
			return fs.SkipDir
		}
		name := strings.TrimPrefix(filepath.ToSlash(file), tree+"/")
		pkg := path.Dir(name)
		if path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") || !p.ships(pkg) {
			return nil
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, keyName := range contextKeysIn(parsed) {
			key := contextKey{pkg, keyName}
			if permittedContextKeys[key] == "" {
				t.Errorf("%s puts %s into a context: pass it as an argument, or add it to permittedContextKeys with the reason", name, keyName)
			}
			delete(unused, key)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for key := range unused {
		t.Errorf("%s no longer sets %s: remove it from permittedContextKeys", key.pkg, key.name)
	}
}

// contextKeysIn returns the key of each call of context.WithValue in a file: T for T{}, and otherwise the
// expression as it is written.
func contextKeysIn(file *ast.File) (keys []string) {
	withValue := ""
	for _, spec := range file.Imports {
		if spec.Path.Value == `"context"` {
			withValue = importName(spec, "context") + ".WithValue"
		}
	}
	for n := range ast.Preorder(file) {
		call, ok := n.(*ast.CallExpr)
		if !ok || len(call.Args) != 3 || types.ExprString(call.Fun) != withValue {
			continue
		}
		key := call.Args[1]
		if literal, ok := key.(*ast.CompositeLit); ok {
			key = literal.Type
		}
		keys = append(keys, types.ExprString(key))
	}
	return keys
}

func TestContextKeysAreFound(t *testing.T) {
	const text = `package x
import c "context"
var a = c.WithValue(c.WithValue(ctx, inner{}, 1), outer{}, 2)
var b = c.WithValue(ctx, lib.Key, 3)
var d = other.WithValue(ctx, unrelated{}, 4)`
	parsed, err := parser.ParseFile(token.NewFileSet(), "x.go", text, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := contextKeysIn(parsed), []string{"outer", "inner", "lib.Key"}; !slices.Equal(got, want) {
		t.Errorf("found %q, want %q", got, want)
	}
}
