package main

import (
	"encoding"
	"errors"
	"fmt"
	"math"
	"os"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ashlar"
	"ashlar/s3gw/store"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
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
	n, err := ashlar.ParseSize(s)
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
	return ashlar.ExactSize(*f.v)
}

// sizeLimitFlag is a sizeFlag that also reads 0, for no limit.
type sizeLimitFlag struct{ sizeFlag }

func (sizeLimitFlag) Type() string { return "bytes" }

func (f sizeLimitFlag) Set(s string) error {
	if zeroSize.MatchString(s) {
		*f.v = 0
		return nil
	}
	return f.sizeFlag.Set(s)
}

// checkNumbers rejects what no flag means: a negative count, NaN and infinity.
func checkNumbers(cmd *cobra.Command, _ []string) (err error) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		text, bad := f.Value.String(), false
		switch f.Value.Type() {
		case "int", "int64", "intSlice":
			bad = strings.Contains(text, "-")
		case "float64":
			v, _ := strconv.ParseFloat(text, 64) // it was printed from one
			bad = v < 0 || math.IsNaN(v) || math.IsInf(v, 0)
		}
		if bad {
			err = exit.Errorf(exit.Usage, "--%s %s: want a finite value that is not negative", f.Name, text)
		}
	})
	return err
}

// exactArgs refuses a wrong number of arguments and says what is wanted.
func exactArgs(n int, what string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) != n {
			return exit.Errorf(exit.Usage, "%s wants %s", cmd.CommandPath(), what)
		}
		return nil
	}
}

// momentFlag is a time, local unless it names a zone, or how long ago it was.
type momentFlag struct{ at *time.Time }

func (momentFlag) Type() string { return "time" }

func (f momentFlag) String() string {
	if f.at == nil || f.at.IsZero() {
		return ""
	}
	return f.at.Format(time.RFC3339Nano)
}

func (f momentFlag) Set(text string) error {
	at, _, err := ui.ParseTime(text, time.Now())
	if err == nil {
		err = ui.CheckZone(text, os.Getenv("TZ"), time.Now())
	}
	if err != nil {
		return err
	}
	if !at.After(time.Time{}) || at.After(store.LastDate) { // the zero time stands for none
		return errors.New("want a time after 0001-01-01T00:00:00Z and up to the year 9999, in UTC")
	}
	*f.at = at
	return nil
}

// exactMomentFlag is a momentFlag that rejects a local time which exists twice, or not at all.
type exactMomentFlag struct{ momentFlag }

func (f exactMomentFlag) Set(text string) error {
	if at, ambiguous, _ := ui.ParseTime(text, time.Now()); ambiguous {
		return fmt.Errorf("the clocks were changed at that local time: add the offset, as in %s", at.Format(time.RFC3339))
	}
	return f.momentFlag.Set(text)
}

func oneOrTwoArgs(message string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		if len(args) < 1 || len(args) > 2 {
			return exit.With(exit.Usage, errors.New(message))
		}
		return nil
	}
}

// convertedFlag translates its text into a form that the flag beneath reads.
type convertedFlag struct {
	pflag.Value
	kind    string
	convert func(string) (string, error)
}

func (f convertedFlag) Type() string { return f.kind }

func (f convertedFlag) Set(text string) error {
	plain, err := f.convert(text)
	if err != nil {
		return err
	}
	return f.Value.Set(plain)
}

// acceptDurations makes every duration flag in a tree read what ui.ParseDuration reads.
func acceptDurations(cmd *cobra.Command) {
	for _, c := range cmd.Commands() {
		acceptDurations(c)
	}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if _, converted := f.Value.(convertedFlag); converted || f.Value.Type() != "duration" {
			return
		}
		f.Value = convertedFlag{f.Value, "duration", func(text string) (string, error) {
			d, err := ui.ParseDuration(text)
			return d.String(), err
		}}
		d, _ := time.ParseDuration(f.DefValue) // it was printed from one
		if f.DefValue = ui.ExactDuration(d); d == 0 {
			f.DefValue = "0" // which the help leaves out
		}
	})
}

var zeroSize = regexp.MustCompile(`^0+ ?([KMGT]i?)?B?$`)

// plainSize returns a size in digits. Unlike sizeFlag it allows 0, and "" for none.
func plainSize(text string) (string, error) {
	if text == "" || zeroSize.MatchString(text) {
		return text[:min(1, len(text))], nil
	}
	n, err := ashlar.ParseSize(text)
	return strconv.FormatInt(n, 10), err
}

// acceptSizes makes flags that read a number of bytes, or a list of them, read what ashlar.ParseSize reads.
func acceptSizes(cmd *cobra.Command, names ...string) {
	for _, name := range names {
		if f := cmd.Flags().Lookup(name); f != nil {
			f.Value = convertedFlag{f.Value, "bytes", plainSizes}
		}
	}
}

// plainSizes converts each item of a list with commas.
func plainSizes(list string) (_ string, err error) {
	items := strings.Split(list, ",")
	for i := 0; i < len(items) && err == nil; i++ {
		items[i], err = plainSize(items[i])
	}
	return strings.Join(items, ","), err
}

// withSizes makes the size flags of ashlar bench check their text when they are set, as all others do.
func withSizes(cmd *cobra.Command) *cobra.Command {
	for _, c := range cmd.Commands() {
		withSizes(c)
	}
	acceptSizes(cmd, "size", "file-size", "partition-size", "disk-size", "read-max", "rebuild-size")
	return cmd
}
