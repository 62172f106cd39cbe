//go:build integration

package kubernetes

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"ashlar/internal/integrationtest"
	"ashlar/tools/internal/rigs/pages"
)

func needHelm(t *testing.T) {
	integrationtest.Slow(t, "runs helm many times")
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
	files, _ := filepath.Glob(chart + "/templates/*.*")
	early, _ := filepath.Glob(chart + "/templates/early/*")
	files = append(files, early...)
	if len(files) == 0 {
		t.Fatal("no templates")
	}
	for _, file := range files {
		text := read(t, file)
		if filepath.Base(file) == "fixed.yaml" { // its lookups can only fail
			_, text, _ = strings.Cut(text, "\napiVersion:")
		}
		if found := unstable.FindString(text); found != "" {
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

// Kubernetes accepts another claim in a pod's template, and the pod would serve an empty store.
func TestToolsThatOnlyRenderCannotChangeTheClaim(t *testing.T) {
	needHelm(t)
	fixed := func(set string) object {
		return parse(t, render(t, "--set=auth.existingSecret=a,replicas=1", "--set", set))["ConfigMap/ashlar-ashlar-fixed"]
	}
	before := fixed("persistence.existingClaim=mine")
	for _, set := range []string{"persistence.existingClaim=other", "persistence.enabled=false"} {
		if before["immutable"] != true || reflect.DeepEqual(fixed(set), before) {
			t.Errorf("%s does not change the immutable %v", set, before)
		}
	}
}

func TestCertificateEndsPlainHTTP(t *testing.T) {
	needHelm(t)
	const ingress = ",ingress.enabled=true,ingress.hosts={a}"
	for set, plain := range map[string]bool{
		"replicas=3" + ingress: true, "tls.secretName=a,service.http=true" + ingress: true, "tls.secretName=a": false, "tls.secretName=a,service.http=false" + ingress: false,
	} {
		text := render(t, "--set=auth.existingSecret=a,networkPolicy.enabled=true", "--set", set)
		offered := regexp.MustCompile(`name: http\b|[pP]ort: 9000`).MatchString(text)
		if onLoopback := strings.Contains(text, "127.0.0.1:9000"); offered != plain || onLoopback == plain {
			t.Errorf("%s: HTTP is offered: %v, and the pod keeps it on loopback: %v", set, offered, onLoopback)
		}
	}
}

func TestBadValuesAreRejected(t *testing.T) {
	needHelm(t)
	for set, want := range map[string]string{
		"replicas=2":                                              "use 1, or 3 and more",
		"alerts.mailTo={a@example.org}":                           "alerts.mailServer",
		"replicas=101":                                            "replicas",
		"persistance.size=1Gi":                                    "persistance",
		"persistence.size=10GB":                                   "size",
		"auth.existingSecret=":                                    "no default secrets",
		"auth.secretKey=long-enough":                              "not both",
		"ingress.enabled=true":                                    "ingress.hosts",
		"fullnameOverride=my.store":                               "cannot name pods",
		"provision.buckets.photos.versoning=true":                 "versoning",
		"persistence.existingClaim=mine":                          "needs replicas: 1",
		"service.http=false":                                      "needs tls.secretName",
		"tls.secretName=a,ingress.enabled=true,ingress.hosts={a}": "set service.http",
		"service.nodePort=30900":                                  "service.type",
		"console.ingress.enabled=true,console.ingress.hosts={a}":  "trustedProxies",
	} {
		_, err := try("", "helm", "template", chart, "--set=auth.existingSecret=a", "--set", set)
		if _, said, _ := strings.Cut(fmt.Sprint(err), "\n"); !strings.Contains(said, want) {
			t.Errorf("%s: %v; want %q", set, err, want)
		}
	}
}

func TestValuesReachThePod(t *testing.T) {
	needHelm(t)
	for values, want := range map[string]map[string]string{
		"{}": {"containers 0 resources": `{"requests":{"cpu":"500m","memory":"4096Mi"}}`, "containers 0 image": `"localhost/ashlar:latest"`},
		"{blockVolumes: {count: 4}, image: {tag: 20261229}, global: {imageRegistry: mirror.test/all/, imagePullSecrets: [a]}, serviceAccount: {create: true}}": {
			"containers 0 resources requests memory": `"4608Mi"`, "containers 0 image": `"mirror.test/all/ashlar:20261229"`,
			"imagePullSecrets": `[{"name":"a"}]`, "serviceAccountName": `"ashlar"`,
		},
		"{resources: {limits: {cpu: 200m, memory: 1Gi}}, openshift: true, image: {repository: team/ashlar, tag: 0}, global: {imageRegistry: mirror.test}}": {
			"containers 0 resources requests": "{}", "containers 0 image": `"mirror.test/team/ashlar:0"`,
			"securityContext": `{"fsGroupChangePolicy":"OnRootMismatch","runAsNonRoot":true,"seccompProfile":{"type":"RuntimeDefault"}}`,
		},
		"{resources: null}":     {"containers 0 resources": "null"},
		`{image: {tag: "1.0"}}`: {"containers 0 image": `"localhost/ashlar:1.0"`},
	} {
		manifests := parse(t, render(t, "--set=auth.existingSecret=a", "--values", write(t, t.TempDir()+"/values.yaml", values)))
		for path, want := range want {
			value := at(manifests["StatefulSet/ashlar"], "spec", "template", "spec")
			for _, step := range strings.Fields(path) {
				if step == "0" {
					value = at(value, 0)
				} else {
					value = at(value, step)
				}
			}
			if got, _ := json.Marshal(value); string(got) != want {
				t.Errorf("%s: %s is %s, want %s", values, path, got, want)
			}
		}
	}
}

func copyChart(t *testing.T, to string) string {
	check(t, os.CopyFS(to, os.DirFS(chart)))
	return to
}

func TestReleasedDefaultsKeepWorking(t *testing.T) {
	needHelm(t)
	reused := copyChart(t, t.TempDir())
	write(t, reused+"/values.yaml", read(t, "testdata/released/values.yaml"))
	got, want := parse(t, run(t, "helm", "template", "ashlar", reused, "--namespace=default", "--set=auth.existingSecret=a")),
		parse(t, render(t, "--set=auth.existingSecret=a,resources.requests.cpu=100m,resources.requests.memory=512Mi"))
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v\nwant %v", got, want)
	}
}

// Argo CD cannot look up an installation, so any other name would start an empty store beside its claims.
func TestReleasedNamesStay(t *testing.T) {
	needHelm(t)
	const own = `{auth: {secretKey: long-enough, clusterSecret: "01234567890123456789012345678901"}, blockVolumes: {count: 1}%s}`
	values, named := fmt.Sprintf(own, ""), fmt.Sprintf(own, ", fullnameOverride: other")
	const dependency = `{name: ashlar, version: ">=0.0.0-0", alias: %q}`
	for name, c := range map[string]struct {
		aliases []string
		values  string
	}{
		"plain":               {nil, values},
		"subchart":            {[]string{""}, "ashlar: " + values},
		"alias":               {[]string{"hot"}, "hot: " + values},
		"alias and named one": {[]string{"hot", "cold"}, "hot: " + values + "\ncold: " + named},
	} {
		manifests := func(from, release string) map[string]object {
			dir, file := t.TempDir(), write(t, t.TempDir()+"/values.yaml", c.values)
			if c.aliases == nil {
				return parse(t, run(t, "helm", "template", release, from, "--values", file))
			}
			var dependencies []string
			for _, alias := range c.aliases {
				dependencies = append(dependencies, fmt.Sprintf(dependency, alias))
			}
			check(t, os.CopyFS(dir+"/charts/ashlar", os.DirFS(from)))
			write(t, dir+"/Chart.yaml", "{apiVersion: v2, name: parent, version: 1.0.0, dependencies: ["+strings.Join(dependencies, ", ")+"]}")
			return parse(t, run(t, "helm", "template", release, dir, "--values", file))
		}
		for _, release := range []string{"app", "my-ashlar"} {
			now := manifests(chart, release)
			for key, was := range manifests("testdata/released", release) {
				if now[key] == nil {
					t.Errorf("%s, release %s: %s is not among %v", name, release, key, slices.Sorted(maps.Keys(now)))
					continue
				}
				if was["kind"] != "StatefulSet" {
					continue
				}
				for _, field := range []string{"selector", "serviceName", "volumeClaimTemplates"} { // Kubernetes cannot change them
					if got, want := at(now[key], "spec", field), at(was, "spec", field); !reflect.DeepEqual(got, want) {
						t.Errorf("%s, release %s: the %s of %s is %v, want %v", name, release, field, key, got, want)
					}
				}
			}
		}
	}
}

func TestTwoAliasesShareNoName(t *testing.T) {
	needHelm(t)
	parent := t.TempDir()
	copyChart(t, parent+"/charts/ashlar")
	write(t, parent+"/Chart.yaml", `{apiVersion: v2, name: parent, version: 1.0.0, dependencies: [
  {name: ashlar, version: ">=0.0.0-0", alias: hot}, {name: ashlar, version: ">=0.0.0-0", alias: Cold_1}]}`)
	write(t, parent+"/values.yaml", `{global: {imageRegistry: mirror.test, theirs: 1}, hot: {auth: {existingSecret: a}, openshift: true}, Cold_1: {auth: {existingSecret: b}}}`)
	text := run(t, "helm", "template", "hot-cold-1", parent)
	if manifests := parse(t, text); len(manifests) != strings.Count(text, "\nkind: ") || manifests["StatefulSet/hot-cold-1-hot"] == nil {
		t.Errorf("the names are %v", slices.Sorted(maps.Keys(manifests)))
	}
	if strings.Count(text, `image: "mirror.test/ashlar:latest"`) != 2 || strings.Count(text, "runAsUser") != 1 {
		t.Errorf("the parent's values are not used:\n%s", text)
	}
}
