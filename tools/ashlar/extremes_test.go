package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Every flag that has a number, size, duration or time keeps it exactly, or is rejected by
// name before the command runs. The table is by type, so it covers new flags.
func TestExtremeValues(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	const maxInt64 = "9223372036854775807"
	type ends struct{ kept, rejected []string }
	count := ends{[]string{"0", maxInt64}, []string{"-1", "9223372036854775808", "1.5"}}
	table := map[string]ends{
		"int": count, "int64": count, "intSlice": count,
		"uint64":   {[]string{"0", "18446744073709551615"}, []string{"-1", "18446744073709551616"}},
		"uint16":   {[]string{"0", "65535"}, []string{"-1", "65536"}},
		"float64":  {[]string{"0", "1e-300", "1e+300"}, []string{"-1", "NaN", "Inf", "1e999"}},
		"duration": {[]string{"0s", "1ns", "2562047h47m16.854775807s"}, []string{"-1s", "2562048h", "106752d"}},
		"size": {[]string{"1", "9007199254740993", "1152921504606846975", "1048576TiB"},
			[]string{"0", "-1", "0.5", "1.5B", "0.0001KiB", "NaN", "Inf", "1/2KiB", "1152921504606846977", "16777217TiB", "1e999999999"}},
		"time": {[]string{"0001-01-02T00:00:00Z", "2300-01-01T00:00:00Z", "9999-12-31T23:59:59.999999999Z"},
			[]string{"0001-01-01T00:00:00Z", "9999-12-31T23:00:00-01:00", "10000-01-01", "106752d", "-1h"}},
		"bytes":  {[]string{"0", "1", "1152921504606846975"}, []string{"-1", "0.5", "NaN", "1152921504606846977"}},
		"code":   {[]string{"1+0", "8+4"}, []string{"0+1", "257+1", maxInt64 + "+1", "1+" + maxInt64}},
		"medium": {[]string{"any", "ssd", "hdd"}, []string{"", "3"}},
		"bool":   {}, "string": {}, "stringSlice": {}, "stringArray": {},
	}
	// A command keeps the values of its flags, and a tree of commands is slow to build. So tree number n
	// serves the nth value of every command.
	var trees []*cobra.Command
	for _, cmd := range allCommands(root()) {
		path, used := strings.Fields(cmd.CommandPath())[1:], 0
		set := func(flag, value string) (string, error) {
			used++
			if used > len(trees) {
				trees = append(trees, root())
			}
			return setFlag(t, trees[used-1], path, flag, value)
		}
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			e, ok := table[f.Value.Type()]
			if !ok {
				t.Errorf("%s --%s: the table lacks the type %s", path, f.Name, f.Value.Type())
			}
			for _, v := range e.kept {
				if got, err := set(f.Name, v); err != nil || got != v {
					t.Errorf("%s --%s %s is read as %s, %v", path, f.Name, v, got, err)
				}
			}
			for _, v := range e.rejected {
				if got, err := set(f.Name, v); err == nil || !strings.Contains(err.Error(), "--"+f.Name) {
					t.Errorf("%s --%s %s is not rejected by name: %s, %v", path, f.Name, v, got, err)
				}
			}
		})
	}
}

// setFlag runs a command line up to the command itself, and returns the flag's value.
func setFlag(t *testing.T, top *cobra.Command, path []string, flag, value string) (string, error) {
	cmd, _, err := top.Find(path)
	if err != nil {
		t.Fatal(err)
	}
	cmd.Args, cmd.PreRunE, cmd.RunE = cobra.ArbitraryArgs, nil, func(*cobra.Command, []string) error { return nil }
	cmd.Flags().VisitAll(func(f *pflag.Flag) { delete(f.Annotations, cobra.BashCompOneRequiredFlag) })
	top.SetArgs(append(path, "--"+flag+"="+value))
	err = top.Execute()
	return strings.Trim(cmd.Flag(flag).Value.String(), "[]"), err
}

func TestFractionsOfSizes(t *testing.T) {
	for text, want := range map[string]int64{"4.35GB": 4_350_000_000, "8.2MB": 8_200_000, "1.1GiB": 1_181_116_006, "010": 10, "1e3KB": 1e6} {
		var got int64
		if err := (sizeFlag{&got}).Set(text); err != nil || got != want {
			t.Errorf("%s: %d, %v; want %d", text, got, err, want)
		}
	}
}
