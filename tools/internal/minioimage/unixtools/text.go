package unixtools

// The programs that pass on or count their input.

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/base64"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"ashlar"
	"ashlar/tools/internal/cli/exit"
)

// eachInput passes the files, or without any the standard input.
func (v *invocation) eachInput(files []string, use func(io.Reader) error) error {
	if len(files) == 0 {
		files = []string{"-"}
	}
	var missing error
	for _, name := range files {
		in, err := v.Open(v.ctx, name)
		if err != nil {
			missing = err
			continue
		}
		if err := cmp.Or(use(in), in.Close()); err != nil {
			return err
		}
	}
	return missing
}

// eachLine passes each line, and the newline if it has one. use returns io.EOF to end a file early.
func (v *invocation) eachLine(files []string, use func(line, end string) error) error {
	return v.eachInput(files, func(in io.Reader) error {
		for lines := bufio.NewReader(in); ; {
			text, err := lines.ReadString('\n')
			if text != "" {
				line := strings.TrimSuffix(text, "\n")
				err = cmp.Or(use(line, text[len(line):]), err)
			}
			if err == io.EOF {
				return nil
			} else if err != nil {
				return err
			}
		}
	})
}

func (v *invocation) copyInput(files []string, out io.Writer) error {
	return v.eachInput(files, func(in io.Reader) error {
		_, err := io.Copy(out, in)
		return err
	})
}

func (v *invocation) readInput() (string, error) {
	var text strings.Builder
	err := v.copyInput(v.Operands, &text)
	return text.String(), err
}

func (v *invocation) print(text string) error {
	_, err := io.WriteString(v.Out, text)
	return err
}

func (v *invocation) printLines(lines ...string) error {
	if len(lines) == 0 {
		return nil
	}
	return v.print(strings.Join(lines, "\n") + "\n")
}

func cat(v *invocation) error { return v.copyInput(v.Operands, v.Out) }

func tee(v *invocation) error {
	mode := os.O_TRUNC
	if v.Has("a") {
		mode = os.O_APPEND
	}
	all := []io.Writer{v.Out}
	for _, name := range v.Operands {
		f, err := os.OpenFile(v.Path(name), os.O_WRONLY|os.O_CREATE|mode, 0o666)
		if err != nil {
			return err
		}
		defer f.Close()
		all = append(all, f)
	}
	return v.copyInput(nil, io.MultiWriter(all...))
}

func head(v *invocation) error {
	left, errLines := v.Number("n", 10)
	size, errSize := v.Number("c", 0)
	switch err := cmp.Or(errLines, errSize); {
	case err != nil || left == 0:
		return err
	case len(v.Operands) > 1:
		return unsupported("several files")
	case v.Has("c"):
		return v.eachInput(v.Operands, func(in io.Reader) error {
			_, err := io.Copy(v.Out, io.LimitReader(in, int64(size)))
			return err
		})
	}
	return v.eachLine(v.Operands, func(line, end string) error {
		left--
		if err := v.print(line + end); err != nil || left > 0 {
			return err
		}
		return io.EOF
	})
}

func tail(v *invocation) error {
	count, err := v.Number("n", 10)
	if err != nil {
		return err
	}
	if len(v.Operands) > 1 {
		return unsupported("several files")
	}
	if v.Has("f") && slices.Equal(v.Operands, []string{os.DevNull}) {
		return v.idle(v.ctx)
	}
	return v.eachInput(v.Operands, func(in io.Reader) error {
		text, err := io.ReadAll(in)
		if err != nil {
			return err
		}
		lines := slices.Collect(bytes.Lines(text))
		first := len(lines) - count
		if strings.HasPrefix(v.Value("n"), "+") {
			first = min(count-1, len(lines))
		}
		_, err = v.Out.Write(slices.Concat(lines[max(first, 0):]...))
		for err == nil && v.Has("f") && len(v.Operands) > 0 {
			if err = ashlar.Sleep(v.ctx, time.Second); err == nil {
				_, err = io.Copy(v.Out, in)
			}
		}
		return err
	})
}

func wc(v *invocation) error {
	if len(v.values) != 1 || len(v.Operands) > 1 {
		return unsupported("more than one of -l, -w and -c, or several files")
	}
	text, err := v.readInput()
	if err != nil {
		return err
	}
	count := len(text)
	if v.Has("l") {
		count = strings.Count(text, "\n")
	} else if v.Has("w") {
		count = len(strings.Fields(text))
	}
	return v.printLines(strings.Join(append([]string{strconv.Itoa(count)}, v.Operands...), " "))
}

func sortLines(v *invocation) error {
	text, err := v.readInput()
	if err != nil || text == "" {
		return err
	}
	lines := slices.Sorted(strings.SplitSeq(strings.TrimSuffix(text, "\n"), "\n"))
	if v.Has("u") {
		lines = slices.Compact(lines)
	}
	if v.Has("r") {
		slices.Reverse(lines)
	}
	return v.printLines(lines...)
}

func cut(v *invocation) error {
	list, separator := v.Value("c"), ""
	if v.Has("f") {
		list, separator = v.Value("f"), cmp.Or(v.Value("d"), "\t")
	}
	var ranges [][2]int
	for item := range strings.SplitSeq(list, ",") {
		from, to, isRange := strings.Cut(item, "-")
		if !isRange {
			to = from
		}
		first, errFirst := strconv.Atoi(cmp.Or(from, "1"))
		last, errLast := strconv.Atoi(cmp.Or(to, strconv.Itoa(math.MaxInt)))
		if item == "" || errFirst != nil || errLast != nil {
			return exit.Errorf(exit.Usage, "want -f or -c with a list such as 1,3-5")
		}
		ranges = append(ranges, [2]int{first, last})
	}
	return v.eachLine(v.Operands, func(line, _ string) error {
		if !strings.Contains(line, separator) {
			return v.printLines(line)
		}
		var kept []string
		for i, field := range strings.Split(line, separator) {
			if slices.ContainsFunc(ranges, func(r [2]int) bool { return r[0] <= i+1 && i+1 <= r[1] }) {
				kept = append(kept, field)
			}
		}
		return v.printLines(strings.Join(kept, separator))
	})
}

func convertBase64(v *invocation) error {
	width, errWidth := v.Number("w", 76)
	text, errInput := v.readInput()
	if err := cmp.Or(errWidth, errInput); err != nil {
		return err
	}
	if v.Has("d") {
		decoded, err := base64.StdEncoding.DecodeString(text)
		return cmp.Or(v.print(string(decoded)), err)
	}
	encoded := base64.StdEncoding.AppendEncode(nil, []byte(text))
	if width == 0 {
		return v.print(string(encoded))
	}
	for line := range slices.Chunk(encoded, width) {
		if _, err := fmt.Fprintf(v.Out, "%s\n", line); err != nil {
			return err
		}
	}
	return nil
}
