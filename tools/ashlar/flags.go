package main

import (
	"encoding"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ashlar"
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

const sizeMax = 1 << 60

var sizeUnits = []struct {
	suffix string
	bytes  int64
}{
	{"KiB", ashlar.KiB}, {"MiB", ashlar.MiB}, {"GiB", ashlar.GiB}, {"TiB", ashlar.TiB},
	{"KB", 1e3}, {"MB", 1e6}, {"GB", 1e9}, {"TB", 1e12},
	{"K", ashlar.KiB}, {"M", ashlar.MiB}, {"G", ashlar.GiB}, {"T", ashlar.TiB}, {"B", 1}, {"", 1},
}

func (f sizeFlag) Set(s string) error {
	for _, u := range sizeUnits {
		number, ok := strings.CutSuffix(s, u.suffix)
		if !ok {
			continue
		}
		// A float64 has too few digits for the value, but it bounds the exponent.
		number = strings.TrimSpace(number)
		if rough, err := strconv.ParseFloat(number, 64); err != nil || rough <= 0 {
			break
		}
		n, ok := new(big.Rat).SetString(number)
		if !ok || u.bytes == 1 && !n.IsInt() {
			break
		}
		n.Mul(n, big.NewRat(u.bytes, 1))
		bytes := new(big.Int).Quo(n.Num(), n.Denom()) // 1.1GiB is no whole number of bytes
		if bytes.Sign() == 0 || bytes.Cmp(big.NewInt(sizeMax)) > 0 {
			break
		}
		*f.v = bytes.Int64()
		return nil
	}
	return fmt.Errorf("size %q: want a number and a unit, for example 4GiB or 500MB, from 1 byte to %dTiB", s, sizeMax/ashlar.TiB)
}

func (f sizeFlag) Type() string { return "size" }

func (f sizeFlag) String() string {
	if f.v == nil {
		return ""
	}
	for i := 3; i >= 0; i-- {
		if unit := sizeUnits[i].bytes; *f.v >= unit && *f.v%unit == 0 {
			return fmt.Sprintf("%d%s", *f.v/unit, sizeUnits[i].suffix)
		}
	}
	return strconv.FormatInt(*f.v, 10)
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
