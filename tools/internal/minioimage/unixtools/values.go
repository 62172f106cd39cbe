package unixtools

// The programs without input.

import (
	"cmp"
	"math"
	"math/big"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"ashlar"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
)

const infinity time.Duration = math.MaxInt64

// Seconds reads a duration whose unit is seconds unless it names another.
func Seconds(text string) (time.Duration, error) {
	if text == "infinity" || text == "inf" {
		return infinity, nil
	}
	if _, err := strconv.ParseFloat(text, 64); err == nil {
		text += "s"
	}
	d, err := ui.ParseDuration(text)
	return d, exit.With(exit.Usage, err)
}

func sleep(v *invocation) error {
	d, err := Seconds(strings.Join(v.Operands, " "))
	if err != nil {
		return err
	}
	if d == infinity {
		return v.idle(v.ctx)
	}
	return ashlar.Sleep(v.ctx, d)
}

func seq(v *invocation) error {
	var numbers []int
	for _, text := range v.Operands {
		n, err := strconv.Atoi(text)
		if err != nil {
			return unsupported("other numbers than integers")
		}
		numbers = append(numbers, n)
	}
	first, step, last := 1, 1, numbers[len(numbers)-1]
	if len(numbers) > 1 {
		first = numbers[0]
	}
	if len(numbers) > 2 {
		step = numbers[1]
	}
	if step < 1 {
		return unsupported("a step below 1")
	}
	for n := first; n <= last; n += step {
		if err := cmp.Or(v.ctx.Err(), v.printLines(strconv.Itoa(n))); err != nil {
			return err
		}
	}
	return nil
}

var (
	dateField   = regexp.MustCompile(`%:?.`)
	dateLayouts = map[string]string{"%Y": "2006", "%y": "06", "%m": "01", "%d": "02", "%e": "_2", "%H": "15", "%M": "04", "%S": "05",
		"%F": time.DateOnly, "%T": time.TimeOnly, "%a": "Mon", "%b": "Jan", "%z": "-0700", "%:z": "-07:00", "%Z": "MST", "%%": "%"}
)

func date(v *invocation) (err error) {
	now, format := time.Now(), "+%a %b %e %T %Z %Y"
	if v.Has("u") {
		now = now.UTC()
	}
	if v.Has("Iseconds") {
		format = "+%FT%T%:z"
	} else if len(v.Operands) > 0 {
		format = v.Operands[0]
	}
	if !strings.HasPrefix(format, "+") {
		return unsupported("setting the clock")
	}
	text := dateField.ReplaceAllStringFunc(format[1:], func(field string) string {
		if field == "%s" {
			return strconv.FormatInt(now.Unix(), 10)
		}
		if dateLayouts[field] == "" {
			err = unsupported(field)
		}
		return now.Format(dateLayouts[field])
	})
	if err != nil {
		return err
	}
	return v.printLines(text)
}

func basename(v *invocation) error {
	name := v.Operands[0]
	if name != "" {
		name = filepath.Base(name)
	}
	if len(v.Operands) > 1 {
		name = cmp.Or(strings.TrimSuffix(name, v.Operands[1]), name)
	}
	return v.printLines(name)
}

func dirname(v *invocation) error { return v.printLines(filepath.Dir(filepath.Clean(v.Operands[0]))) }

func realpath(v *invocation) error { return v.printResolved(v.RealPath) }

func readlink(v *invocation) error {
	if v.Has("f") {
		return realpath(v)
	}
	return v.printResolved(func(name string) (string, error) { return os.Readlink(v.Path(name)) })
}

func (v *invocation) printResolved(resolve func(name string) (string, error)) error {
	for _, name := range v.Operands {
		path, err := resolve(name)
		if err != nil {
			return err
		}
		if err := v.printLines(path); err != nil {
			return err
		}
	}
	return nil
}

var exprOperators = map[string]func(result, x, y *big.Int) *big.Int{
	"+": (*big.Int).Add, "-": (*big.Int).Sub, "*": (*big.Int).Mul, "/": (*big.Int).Quo, "%": (*big.Int).Rem,
}

// expr fails if the result is 0, as POSIX requires.
func expr(v *invocation) error {
	if len(v.Operands) != 3 || exprOperators[v.Operands[1]] == nil {
		return unsupported("other expressions than two integers with one of + - * / %")
	}
	operator := v.Operands[1]
	x, okX := new(big.Int).SetString(v.Operands[0], 10)
	y, okY := new(big.Int).SetString(v.Operands[2], 10)
	switch {
	case !okX || !okY:
		return exit.Errorf(exit.Usage, "want two integers")
	case y.Sign() == 0 && (operator == "/" || operator == "%"):
		return exit.Errorf(exit.Usage, "division by zero")
	}
	result := exprOperators[operator](x, x, y)
	if err := v.printLines(result.String()); err != nil || result.Sign() != 0 {
		return err
	}
	return exit.Silently(exit.Failed)
}

func hostname(v *invocation) error {
	name, err := os.Hostname()
	if err != nil {
		return err
	}
	return v.printLines(name)
}

func id(v *invocation) error {
	user, group := strconv.Itoa(os.Geteuid()), strconv.Itoa(os.Getegid())
	switch {
	case len(v.Operands) > 0:
		return unsupported("a user's name")
	case v.Has("u"):
		return v.printLines(user)
	case v.Has("g"):
		return v.printLines(group)
	}
	return v.printLines("uid=" + user + " gid=" + group)
}

func printenv(v *invocation) error {
	if len(v.Operands) == 0 {
		return v.printLines(v.Environ...)
	}
	for _, name := range v.Operands {
		if v.Getenv(name) == "" {
			return exit.Silently(exit.Failed)
		}
		if err := v.printLines(v.Getenv(name)); err != nil {
			return err
		}
	}
	return nil
}
