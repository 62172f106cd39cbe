package kubernetes

import (
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"ashlar/tools/internal/pages"
)

func needHelm(t *testing.T) {
	if testing.Short() {
		t.Skip("runs helm many times")
	}
	if _, err := exec.LookPath("helm"); err != nil {
		t.Skip(err)
	}
	t.Parallel()
}

// examples returns the values files of testdata, and one with all values that the manual shows.
func examples(t *testing.T) []string {
	files, err := filepath.Glob("testdata/values/*.yaml")
	check(t, err)
	blocks, err := pages.Read(page)
	check(t, err)
	var lines []string
	for _, block := range blocks {
		if block.Language == "yaml" {
			lines = append(lines, block.Lines...)
		}
	}
	return append(files, write(t, t.TempDir()+"/manual.yaml", strings.Join(lines, "\n")))
}

func render(t *testing.T, args ...string) string {
	t.Helper()
	return run(t, "helm", append([]string{"template", "ashlar", chart, "--namespace=default"}, args...)...)
}

// parse returns the manifests by KIND/NAME.
func parse(t *testing.T, text string) map[string]object {
	manifests := map[string]object{}
	for decoder := yaml.NewDecoder(strings.NewReader(text)); ; {
		var manifest object
		err := decoder.Decode(&manifest)
		if errors.Is(err, io.EOF) && len(manifests) > 0 {
			return manifests
		}
		check(t, err)
		manifests[fmt.Sprint(manifest["kind"], "/", at(manifest, "metadata", "name"))] = manifest
	}
}

// Argo CD renders without a cluster, always as an installation, and applies every difference.
func TestTemplatesDependOnlyOnValues(t *testing.T) {
	unstable := regexp.MustCompile(`\{\{[^}]*\b(lookup|rand[A-Z]\w*|uuidv4|now|gen[A-Z]\w*|Release\.(Is\w+|Revision))\b|helm\.sh/hook`)
	files, _ := filepath.Glob(chart + "/templates/*")
	if len(files) == 0 {
		t.Fatal("no templates")
	}
	for _, file := range files {
		if found := unstable.FindString(read(t, file)); found != "" {
			t.Errorf("%s has %s", file, found)
		}
	}
}

func TestWhatAnUpgradeChanges(t *testing.T) {
	needHelm(t)
	spec := func(set string) object {
		return parse(t, render(t, "--values=testdata/values/everything.yaml", "--set", set))["StatefulSet/ashlar"]["spec"].(object)
	}
	before := spec("replicas=6")
	for set, want := range map[string]string{
		"replicas=100":                  "replicas",
		"replicas=1":                    "replicas selector template", // which Kubernetes rejects
		"auth.secretKey=another-one":    "template",
		"provision.users.a.remove=true": "template",
	} {
		for field, value := range spec(set) {
			if changed := !reflect.DeepEqual(value, before[field]); changed != strings.Contains(want, field) {
				t.Errorf("%s: %s changed: %v", set, field, changed)
			}
		}
	}
}

func TestBadValuesAreRejected(t *testing.T) {
	needHelm(t)
	for set, want := range map[string]string{
		"replicas=2":                 "use 1, or 3 and more",
		"replicas=101":               "replicas",
		"persistance.size=1Gi":       "persistance",
		"persistence.size=10GB":      "size",
		"auth.existingSecret=":       "no default secrets",
		"auth.secretKey=long-enough": "not both",
		"ingress.enabled=true":       "ingress.hosts",
		"fullnameOverride=my.store":  "cannot name pods",
		"console.ingress.enabled=true,console.ingress.hosts={a}": "trustedProxies",
	} {
		_, err := try("", "helm", "template", chart, "--set=auth.existingSecret=a", "--set", set)
		if _, said, _ := strings.Cut(fmt.Sprint(err), "\n"); !strings.Contains(said, want) {
			t.Errorf("%s: %v; want %q", set, err, want)
		}
	}
}
