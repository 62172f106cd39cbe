package unixtools

import (
	"slices"
	"strconv"
	"strings"

	"ashlar/tools/internal/cli/exit"
)

// Options are the parsed arguments of a program. Its methods take the first name of an option.
type Options struct {
	Operands []string
	values   map[string][]string
}

// Parse reads options that may stand anywhere. known lists them, as in "r|recursive name=", where
// "=" marks one with a value. Unlike pflag, it accepts a long name after one dash, as mc does.
func Parse(known string, args []string) (Options, error) {
	o := Options{values: map[string][]string{}}
	for len(args) > 0 {
		arg := args[0]
		args = args[1:]
		if arg == "--" {
			o.Operands = append(o.Operands, args...)
			break
		}
		if len(arg) < 2 || arg[0] != '-' {
			o.Operands = append(o.Operands, arg)
			continue
		}
		given, value, hasValue := strings.Cut(strings.TrimLeft(arg, "-"), "=")
		name, needsValue := findOption(known, given)
		if name == "" && arg[1] != '-' && len(arg) > 2 { // several letters, or a letter and its value
			name, needsValue = findOption(known, arg[1:2])
			value, hasValue = arg[2:], needsValue
			if !needsValue {
				args = append([]string{"-" + value}, args...)
			}
		}
		switch {
		case name == "":
			flag, _, _ := strings.Cut(arg, "=")
			return o, unsupported("the option " + flag)
		case needsValue && !hasValue && len(args) == 0:
			return o, exit.Errorf(exit.Usage, "%s needs a value", arg)
		case needsValue && !hasValue:
			value, args = args[0], args[1:]
		case !needsValue && hasValue:
			on, err := strconv.ParseBool(value)
			if err != nil {
				return o, exit.Errorf(exit.Usage, "%s: want true or false", arg)
			}
			if !on {
				delete(o.values, name)
				continue
			}
		}
		o.values[name] = append(o.values[name], value)
	}
	return o, nil
}

func findOption(known, given string) (name string, needsValue bool) {
	for option := range strings.FieldsSeq(known) {
		option, needsValue := strings.CutSuffix(option, "=")
		if names := strings.Split(option, "|"); slices.Contains(names, given) {
			return names[0], needsValue
		}
	}
	return "", false
}

// Has reports whether an option was given.
func (o Options) Has(name string) bool { return len(o.values[name]) > 0 }

// Values returns all values of an option.
func (o Options) Values(name string) []string { return o.values[name] }

// Value returns the last value of an option, or "".
func (o Options) Value(name string) string {
	if all := o.values[name]; len(all) > 0 {
		return all[len(all)-1]
	}
	return ""
}

// Number returns the value of an option, which must not be negative, or else the fallback.
func (o Options) Number(name string, fallback int) (int, error) {
	if !o.Has(name) {
		return fallback, nil
	}
	n, err := strconv.Atoi(o.Value(name))
	if err != nil || n < 0 {
		return 0, exit.Errorf(exit.Usage, "the option %s is %q: want a number from 0", name, o.Value(name))
	}
	return n, nil
}
