package main

import (
	"encoding"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ashlar/tools/internal/units"
)

// textFlag makes a flag of a pointer to anything that reads and prints text.
type textFlag struct {
	v interface {
		encoding.TextUnmarshaler
		encoding.TextMarshaler
	}
}

func (f textFlag) Set(s string) error { return f.v.UnmarshalText([]byte(s)) }
func (f textFlag) Type() string       { return strings.ToLower(reflect.TypeOf(f.v).Elem().Name()) }
func (f textFlag) String() string {
	if f.v == nil {
		return ""
	}
	b, _ := f.v.MarshalText() // a code always prints
	return string(b)
}

// sizeFlag reads a number of bytes with a unit: 4GiB, 500MB, 1T.
type sizeFlag struct{ v *int64 }

func (f sizeFlag) Set(s string) error {
	n, err := units.ParseSize(s)
	if err == nil {
		*f.v = n
	}
	return err
}

func (f sizeFlag) Type() string { return "size" }

func (f sizeFlag) String() string {
	if f.v == nil {
		return ""
	}
	return units.FormatSize(*f.v)
}

// checkNumbers rejects what no flag means: a negative count or duration, NaN and infinity.
func checkNumbers(cmd *cobra.Command, _ []string) (err error) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		text, bad := f.Value.String(), false
		switch f.Value.Type() {
		case "int", "int64", "intSlice", "duration":
			bad = strings.Contains(text, "-")
		case "float64":
			v, _ := strconv.ParseFloat(text, 64) // it was printed from one
			bad = v < 0 || math.IsNaN(v) || math.IsInf(v, 0)
		}
		if bad {
			err = withCode(exitUsage, fmt.Errorf("--%s %s: want a finite value that is not negative", f.Name, text))
		}
	})
	return err
}

// exactArgs refuses a wrong number of arguments and says what is wanted.
func exactArgs(n int, what string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) != n {
			return withCode(exitUsage, fmt.Errorf("%s wants %s", cmd.CommandPath(), what))
		}
		return nil
	}
}
