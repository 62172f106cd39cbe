package main

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ashlar/tools/internal/cli/exit"
)

func TestConsentHasOneForm(t *testing.T) {
	var (
		consentName = regexp.MustCompile(`(^|-)(accept|force|anyway|allow|acknowledge|abandon|confirm|ignore|override|overwrite|unsafe)(-|$)`)
		consentHelp = regexp.MustCompile(`\b(although|even if|despite|in spite of|anyway|may be destroyed)\b`)
		namesRisk   = regexp.MustCompile(`^accept-[a-z]`)
		vague       = regexp.MustCompile(`-(risks?|all|any|everything)$`)
		yes         = addYes(&cobra.Command{}).Flag("yes")
	)
	eachFlag(func(cmd *cobra.Command, f *pflag.Flag) {
		switch {
		case f.Name == "ignore-incomplete": // it only chooses what --check reports
		case f.Name == yes.Name || strings.Contains(f.Usage, "not ask"):
			if f.Name != yes.Name || f.Shorthand != yes.Shorthand || f.Usage != yes.Usage {
				t.Errorf("%s --%s skips a question: use addYes", cmd.CommandPath(), f.Name)
			}
		case consentName.MatchString(f.Name) || consentHelp.MatchString(f.Usage):
			if !namesRisk.MatchString(f.Name) || vague.MatchString(f.Name) || f.Shorthand != "" {
				t.Errorf("%s --%s permits a risk: name it --accept-RISK, after that one risk", cmd.CommandPath(), f.Name)
			}
		}
	})
}

// messages returns the string literals that name a flag in the product's source, by path.
func messages(t *testing.T) map[string]string {
	t.Helper()
	// These call older releases, or call or imitate other programs.
	others := []string{".git", "rigs", "clients", "minioimage"}
	texts := map[string]string{}
	err := filepath.WalkDir(repository, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains(others, entry.Name()):
			return fs.SkipDir
		case filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		source, err := os.ReadFile(path)
		var s scanner.Scanner
		s.Init(token.NewFileSet().AddFile(path, -1, len(source)), source, nil, 0)
		for {
			_, kind, literal := s.Scan()
			if kind == token.EOF {
				return err
			}
			if kind == token.STRING && strings.Contains(literal, "--") {
				texts[path] += literal + "\n"
			}
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	return texts
}

func TestAdviceNamesCurrentConsentFlags(t *testing.T) {
	current := map[string]bool{}
	eachFlag(func(_ *cobra.Command, f *pflag.Flag) { current[f.Name] = true })
	flag := regexp.MustCompile(`--([a-z]+(-[a-z]+)*)(-RISK)?`)
	otherProgram := regexp.MustCompile("`(mc|aws|kubectl|rm|blkdiscard) [^`]*`")
	manual := pages(t)
	delete(manual, filepath.Join(repository, "CHANGELOG.md")) // it lists the former names
	printed := messages(t)
	for _, texts := range []map[string]string{manual, printed} {
		for path, text := range texts {
			for _, m := range flag.FindAllStringSubmatch(otherProgram.ReplaceAllString(text, ""), -1) {
				name := m[1]
				if strings.HasPrefix(name, "accept-") && !current[name] && m[0] != "--accept-RISK" {
					t.Errorf("%s advises --%s, which no command's help has", path, name)
				}
			}
		}
	}
}

func TestConsentFlagsWithoutEffectAreRejected(t *testing.T) {
	cmd, args, err := root().Find([]string{"setup", "--accept-erasure", "server1-bf099113"})
	if err != nil || cmd.ParseFlags(args) != nil {
		t.Fatalf("the command line is not read: %v", err)
	}
	for _, with := range []string{"", "--start-over", "--recover"} {
		if err := checkSetupFlags(cmd, with == "--recover", with == "--start-over"); (err != nil) != (with == "--recover") {
			t.Errorf("setup --accept-erasure %s: %v", with, err)
		}
	}
	endpoint := "http://" + heldPort(t)
	for _, name := range []string{"--accept-source-change", "--accept-difference", "--accept-removals", "--accept-etag-mismatch"} {
		out, code := ashlarRun(t, "import", "--endpoint", endpoint, "--undo", "last", name+"=1")
		if code != exit.Usage || !strings.Contains(out, "leave out "+name) {
			t.Errorf("import --undo with %s: exit code %d, %s", name, code, out)
		}
	}
}
