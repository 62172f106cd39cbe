package unixtools

// The programs that take patterns.

import (
	"bytes"
	"cmp"
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"

	"ashlar/tools/internal/cli/exit"
)

var basicToken = regexp.MustCompile(`\[\^?\]?(\[:\w+:\]|[^\]])*\]|\\.|[(){}|+?]`)

// extended converts a basic regular expression, whose operators need a backslash, unless -E is set.
func (v *invocation) extended(pattern string) string {
	if v.Has("E") {
		return strings.NewReplacer(`\\`, `\\`, `\<`, `\b`, `\>`, `\b`).Replace(pattern)
	}
	return basicToken.ReplaceAllStringFunc(pattern, func(token string) string {
		switch {
		case len(token) == 1:
			return `\` + token
		case token == `\<` || token == `\>`:
			return `\b`
		case token[0] == '\\' && strings.Contains("(){}|+?", token[1:]):
			return token[1:]
		}
		return token
	})
}

// expressions returns those of -e, or else the first operand.
func (v *invocation) expressions() (expressions, files []string, err error) {
	switch {
	case v.Has("e"):
		return v.Values("e"), v.Operands, nil
	case len(v.Operands) == 0:
		return nil, nil, exit.Errorf(exit.Usage, "the expression is missing")
	}
	return v.Operands[:1], v.Operands[1:], nil
}

func (v *invocation) grepPattern(expressions []string) (*regexp.Regexp, error) {
	convert := v.extended
	if v.Has("F") {
		convert = regexp.QuoteMeta
	}
	var choices []string
	for expression := range strings.SplitSeq(strings.Join(expressions, "\n"), "\n") {
		choices = append(choices, convert(expression))
	}
	pattern := "(" + strings.Join(choices, "|") + ")"
	if v.Has("x") {
		pattern = "^" + pattern + "$"
	} else if v.Has("w") {
		pattern = `(?:^|\W)` + pattern + `(?:\W|$)`
	}
	if v.Has("i") {
		pattern = "(?i)" + pattern
	}
	return regexp.Compile(pattern)
}

func grep(v *invocation) error {
	expressions, files, err := v.expressions()
	if err != nil {
		return err
	}
	pattern, err := v.grepPattern(expressions)
	if err != nil {
		return exit.With(exit.Usage, err)
	}
	if len(files) > 1 && !v.Has("q") {
		return unsupported("several files without -q")
	}
	pattern.Longest()
	count := 0
	err = v.eachLine(files, func(line, _ string) error {
		if pattern.MatchString(line) == v.Has("v") {
			return nil
		}
		count++
		switch {
		case v.Has("q"):
			return io.EOF
		case v.Has("c"):
			return nil
		case !v.Has("o"):
			return v.printLines(line)
		}
		var parts []string
		for _, match := range pattern.FindAllStringSubmatch(line, -1) {
			if match[1] != "" {
				parts = append(parts, match[1])
			}
		}
		return v.printLines(parts...)
	})
	if err == nil && v.Has("c") {
		err = v.printLines(strconv.Itoa(count))
	}
	if err == nil && count == 0 {
		return exit.Silently(exit.Failed)
	}
	return exit.With(exit.Usage, err)
}

// substitution is a command s/PATTERN/TEMPLATE/FLAGS of sed.
type substitution struct {
	pattern         *regexp.Regexp
	template, flags string
}

var templateToken = regexp.MustCompile(`\\.|[&$]`)

var caseConversion = regexp.MustCompile(`\\[LUlu]`)

// goTemplate converts a token of sed's replacement for package regexp.
func goTemplate(token string) string {
	switch last := token[len(token)-1]; {
	case token == "&":
		return "${0}"
	case last == '$':
		return "$$"
	case last >= '0' && last <= '9':
		return "${" + token[1:] + "}"
	}
	return escapes.Replace(token)
}

func (v *invocation) substitutions(script string) (all []substitution, err error) {
	for script = strings.TrimSpace(script); script != ""; {
		var match []string
		if len(script) > 1 && strings.Contains("/|#,@:!~%+=_", script[1:2]) {
			end := regexp.QuoteMeta(script[1:2])
			part := `((?:\\.|[^\\` + end + `])*)` + end
			match = regexp.MustCompile(`^s` + end + part + part + `([gp]*) *([;\n]\s*|$)`).FindStringSubmatch(script)
		}
		if match == nil {
			return nil, unsupported("other commands than s/OLD/NEW/ with the flags g and p")
		}
		pattern, err := regexp.Compile(v.extended(strings.ReplaceAll(match[1], `\`+script[1:2], script[1:2])))
		if err != nil {
			return nil, err
		}
		if caseConversion.MatchString(match[2]) {
			return nil, unsupported("the conversion of case")
		}
		pattern.Longest()
		all = append(all, substitution{pattern, templateToken.ReplaceAllStringFunc(match[2], goTemplate), match[3]})
		script = script[len(match[0]):]
	}
	return all, nil
}

func (v *invocation) substitute(all []substitution, files []string, out io.Writer) error {
	return v.eachLine(files, func(line, end string) error {
		var printed string
		for _, s := range all {
			switch at := s.pattern.FindStringSubmatchIndex(line); {
			case at == nil:
				continue
			case strings.Contains(s.flags, "g"):
				line = s.pattern.ReplaceAllString(line, s.template)
			default:
				line = line[:at[0]] + string(s.pattern.ExpandString(nil, s.template, line, at)) + line[at[1]:]
			}
			if strings.Contains(s.flags, "p") {
				printed += line + end
			}
		}
		if !v.Has("n") {
			printed += line + end
		}
		_, err := io.WriteString(out, printed)
		return err
	})
}

func sed(v *invocation) error {
	expressions, files, err := v.expressions()
	if err != nil {
		return err
	}
	all, err := v.substitutions(strings.Join(expressions, "\n"))
	if err != nil {
		return err
	}
	if !v.Has("i") {
		return v.substitute(all, files, v.Out)
	}
	return v.changeEach(files, func(path string) error {
		var text bytes.Buffer
		if err := v.substitute(all, []string{path}, &text); err != nil {
			return err
		}
		return os.WriteFile(path, text.Bytes(), 0o666)
	})
}

var awkProgram = regexp.MustCompile(`^\s*(?:/([^/]*)/)?\s*\{\s*print\s*\$(\d+|NF)[;\s]*\}\s*$`)

func awk(v *invocation) error {
	program := awkProgram.FindStringSubmatch(v.Operands[0])
	if program == nil {
		return unsupported("other programs than /PATTERN/ {print $N}")
	}
	between := v.Value("F")
	if len(between) == 1 {
		between = regexp.QuoteMeta(between)
	}
	pattern, errPattern := regexp.Compile(program[1])
	separator, errSeparator := regexp.Compile(between)
	if err := cmp.Or(errPattern, errSeparator); err != nil {
		return err
	}
	return v.eachLine(v.Operands[1:], func(line, _ string) error {
		if !pattern.MatchString(line) {
			return nil
		}
		fields := strings.Fields(line)
		if between != "" && between != " " {
			fields = separator.Split(line, -1)
		}
		n, err := strconv.Atoi(program[2])
		if err != nil { // NF
			n = len(fields)
		}
		if n > len(fields) {
			line = ""
		} else if n > 0 {
			line = fields[n-1]
		}
		return v.printLines(line)
	})
}

var (
	escapes = strings.NewReplacer(`\n`, "\n", `\r`, "\r", `\t`, "\t", `\0`, "\x00", `\\`, `\`, `\`, "")
	classes = strings.NewReplacer("[:lower:]", "a-z", "[:upper:]", "A-Z", "[:digit:]", "0-9", "[:alpha:]", "A-Za-z", "[:alnum:]", "0-9A-Za-z",
		"[:space:]", "\t-\r ", "[:blank:]", "\t ")
	otherSets = regexp.MustCompile(`\[:\w+:\]|\\\d\d`)
)

// expandSet lists the bytes of an operand of tr.
func expandSet(text string) (set []byte, err error) {
	text = classes.Replace(text)
	if other := otherSets.FindString(text); other != "" {
		return nil, unsupported(other)
	}
	for text = escapes.Replace(text); text != ""; text = text[1:] {
		if len(text) > 2 && text[1] == '-' {
			for b := text[0]; b < text[2]; b++ {
				set = append(set, b)
			}
			text = text[2:]
		}
		set = append(set, text[0])
	}
	return set, nil
}

func tr(v *invocation) error {
	from, errFrom := expandSet(v.Operands[0])
	to, errTo := expandSet(v.Operands[len(v.Operands)-1])
	if err := cmp.Or(errFrom, errTo); err != nil {
		return err
	}
	if len(to) == 0 {
		return exit.Errorf(exit.Usage, "the set is empty")
	}
	previous := -1
	return v.eachLine(nil, func(line, end string) error {
		var out []byte
		for _, b := range []byte(line + end) {
			switch at := bytes.LastIndexByte(from, b); {
			case at >= 0 == v.Has("c"): // not selected
			case v.Has("d"):
				continue
			case at < 0 || at >= len(to):
				b = to[len(to)-1]
			default:
				b = to[at]
			}
			if !v.Has("s") || int(b) != previous || bytes.IndexByte(to, b) < 0 {
				out = append(out, b)
			}
			previous = int(b)
		}
		return v.print(string(out))
	})
}
