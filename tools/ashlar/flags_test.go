package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func eachFlag(visit func(*cobra.Command, *pflag.Flag)) {
	for _, cmd := range allCommands(root()) {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) { visit(cmd, f) })
	}
}

// meanings has, for each flag whose help differs between commands, what all those texts say.
var meanings = map[string]string{
	"actor": "this user or session", "follow": "^wait for more", "keep-for": "for this .duration",
	"accept-data-loss": "loss|cannot be rebuilt|only copy", "accept-less-redundancy": "tolerates fewer failures",
	"accept-missing-keys": "keyring does not open", "bucket": "bucket", "check": "^exit with 10", "code": "erasure code",
	"config": "configuration", "processes": "a process of its own", "host-addresses": "addresses", "count": "after this many operations", "cpu-profile": "CPU profile",
	"concurrent": "in flight", "devices": "devices", "dir": "directory .* cluster", "disk-size": "size of .* disk",
	"disks": "^number of disks|^disks per", "dry-run": "change nothing", "duration": "length of|how long each",
	"endpoint": "URL", "accept-erasure": "erase", "for": "how long|after this duration", "gateway": "gateway (of this .name|that will not)",
	"group": "group", "hosts": "^number of hosts|^hosts per", "json": "JSON", "keyring": "keyring|encryption keys", "kms": "a key for SSE-KMS",
	"measure": "baseline benchmark", "name": "name (in the certificate|of this server)", "objects": "objects .*read from",
	"ca-file": "^PEM .* CA", "webhook": "URL.* webhook",
	"accept-missing-writes": "may be missing", "minio": "as MinIO", "one-server": "cluster one host", "seaweedfs": "as SeaweedFS",
	"partition-size": "partitions? ", "prefix": "begin with|prefix of", "read-cache": "cache frequently read data", "region": "sign for", "role": "storage, gateway or operator",
	"save": "as JSON to this", "seed": "^seed of", "since": "since this time or age", "size": "size of|length of", "small-max": "largest",
	"smart-dir": "the results", "start": "^start recording|^create the index", "stop": "drop", "stripe-size": "stripe", "timeout": "^maximum wait", "until": "before this time",
	"verify": "check every byte|compare", "wait": "^return when", "warmup": "not measured", "zone": "a zone|failure domain",
	"secret-file": "secret",
	"all":         "^also list", "keep-deleted": "standby.* keeps", "requests": "in each measurement|^measured requests",
}

func TestOneFlagNameHasOneMeaning(t *testing.T) {
	// How many values a flag takes, and how wide a number is, is no other meaning.
	kind := func(f *pflag.Flag) string {
		return strings.NewReplacer("Slice", "", "Array", "", "uint64", "int", "bytes", "size", "code", "string").Replace(f.Value.Type())
	}
	first := map[string]*pflag.Flag{}
	differs := map[string]bool{}
	eachFlag(func(cmd *cobra.Command, f *pflag.Flag) {
		if first[f.Name] == nil {
			first[f.Name] = f
		}
		if other := first[f.Name]; kind(other) != kind(f) {
			t.Errorf("%s --%s takes a %s, and elsewhere a %s", cmd.CommandPath(), f.Name, kind(f), kind(other))
		}
		differs[f.Name] = differs[f.Name] || first[f.Name].Usage != f.Usage
		if !regexp.MustCompile(meanings[f.Name]).MatchString(f.Usage) {
			t.Errorf("%s --%s means %q, and elsewhere %q: choose another name", cmd.CommandPath(), f.Name, f.Usage, meanings[f.Name])
		}
	})
	for name, d := range differs {
		if _, listed := meanings[name]; d != listed {
			t.Errorf("--%s: meanings must list exactly the flags whose help differs between commands", name)
		}
	}
}

func TestDurationsAndSizesHaveTheSameForms(t *testing.T) {
	// By their names, so that a flag of another type cannot escape.
	duration := regexp.MustCompile(`^(for|life|slow|settle|measure|duration|warmup|timeout)$|.-(for|after|time|age|period|grace|delay|day)$`)
	size := regexp.MustCompile(`(^|-)(sizes?|bytes|memory|budget|max)$|^(disk|host)-rate$|^metadata-cache$`)
	checked := 0
	eachFlag(func(cmd *cobra.Command, f *pflag.Flag) {
		var forms []string
		switch kind := f.Value.Type(); {
		case kind == "duration" || kind == "time" || duration.MatchString(f.Name):
			forms = []string{"90s", "36h", "1d", "2w", "1d12h"}
		case kind == "size" || kind == "bytes" || size.MatchString(f.Name):
			forms = []string{"4096", "4GiB", "500MB", "1.5G", "64K"}
		default:
			return
		}
		checked++
		for _, text := range append(forms, "4 furlongs") {
			if err := f.Value.Set(text); (err == nil) != slices.Contains(forms, text) {
				t.Errorf("%s --%s %s: %v", cmd.CommandPath(), f.Name, text, err)
			}
		}
	})
	if checked < 60 {
		t.Errorf("only %d flags were checked", checked)
	}
	for line, want := range map[string]string{
		"trace --for 2w": "336h0m0s", "cert token --life 1d": "24h0m0s", "bench s3 put --size 1.5K": "1536", "bench s3 put --size 0B": "0",
		"bench segment --size 1K,1MB": "[1024,1000000]", "find --max-size 500MB": "500000000",
	} {
		cmd, args, err := root().Find(strings.Fields(line))
		if err != nil || cmd.ParseFlags(args) != nil || cmd.Flag(args[0][2:]).Value.String() != want {
			t.Errorf("%s is not read as %s: %v", line, want, err)
		}
	}
}

func TestZeroRemovesASizeLimit(t *testing.T) {
	for _, line := range []string{"account create --max-bytes", "account set --max-bytes", "limit set --bytes-per-second", "sim placement --budget"} {
		cmd, args, err := root().Find(strings.Fields(line))
		if err != nil {
			t.Fatal(err)
		}
		f := cmd.Flag(args[0][2:])
		for _, zero := range []string{"0", "0B", "0GiB"} {
			if err := cmd.ParseFlags([]string{args[0], "1GiB", args[0], zero}); err != nil || f.Value.String() != f.DefValue {
				t.Errorf("%s %s is read as %s: %v", line, zero, f.Value, err)
			}
		}
		// An empty variable in a script must not remove a limit.
		for _, bad := range []string{"", "-1", "0.1", "0,0"} {
			if f.Value.Set(bad) == nil {
				t.Errorf("%s %q is accepted", line, bad)
			}
		}
	}
}
