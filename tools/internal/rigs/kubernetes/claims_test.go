//go:build integration

package kubernetes

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

// renderBeside renders a chart while an API server has one claim, and the StatefulSets of a JSON list.
func renderBeside(t *testing.T, claim, metadata, sets string, args ...string) error {
	resource := func(name, kind string) string {
		return fmt.Sprintf(`{"name": %q, "kind": %q, "namespaced": true, "verbs": ["get", "list"]}`, name, kind)
	}
	responses := map[string]string{
		"/version": `{"major": "1", "minor": "34", "gitVersion": "v1.34.0"}`,
		"/api":     `{"versions": ["v1"]}`,
		"/apis":    `{"groups": [{"name": "apps", "versions": [{"groupVersion": "apps/v1", "version": "v1"}]}]}`,
		"/api/v1": fmt.Sprintf(`{"groupVersion": "v1", "resources": [%s, %s, %s, %s]}`, resource("configmaps", "ConfigMap"),
			resource("secrets", "Secret"), resource("services", "Service"), resource("persistentvolumeclaims", "PersistentVolumeClaim")),
		"/apis/apps/v1": `{"groupVersion": "apps/v1", "resources": [` + resource("statefulsets", "StatefulSet") + `]}`,
		"/apis/apps/v1/namespaces/default/statefulsets":              `{"apiVersion": "apps/v1", "kind": "StatefulSetList", "items": [` + sets + `]}`,
		"/api/v1/namespaces/default/persistentvolumeclaims/" + claim: `{"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {` + metadata + `}}`,
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if responses[r.URL.Path] == "" {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		io.WriteString(w, responses[r.URL.Path])
	}))
	defer server.Close()
	dir := t.TempDir()
	config := write(t, dir+"/config", fmt.Sprintf(
		"{apiVersion: v1, kind: Config, current-context: a, contexts: [{name: a, context: {cluster: a}}], clusters: [{name: a, cluster: {server: %q}}]}", server.URL))
	_, err := try("", "env", append([]string{"KUBECACHEDIR=" + dir, "helm", "template", "app", "--kubeconfig", config, "--namespace=default",
		"--dry-run=server", "--disable-openapi-validation"}, args...)...)
	return err
}

func ownLabels(chartName string) string {
	return fmt.Sprintf(`{"app.kubernetes.io/name": %q, "app.kubernetes.io/instance": "app", "app.kubernetes.io/component": "single"}`, chartName)
}

func ownSet(chartName string) string {
	return `{"metadata": {"name": "app-ashlar"}, "spec": {"selector": {"matchLabels": ` + ownLabels(chartName) + `}}}`
}

func TestClaimOfMinIOIsRejected(t *testing.T) {
	needHelm(t)
	const existing = "persistence.existingClaim=old"
	for _, c := range []struct {
		set, claim, metadata, sets string
		rejected                   bool
	}{
		{existing, "old", `"labels": {"app": "minio"}`, "", true},
		{existing, "old", `"labels": {"app": "files", "chart": "minio-5.4.0"}`, "", true},
		{existing, "old", `"labels": {"v1.min.io/tenant": "files"}`, "", true},
		{existing, "old", `"annotations": {"meta.helm.sh/release-name": "my-minio"}`, "", true},
		{"fullnameOverride=minio", "data-minio-0", `"labels": {"app.kubernetes.io/name": "minio"}`, "", true},
		{"fullnameOverride=minio", "data-minio-0", `"labels": ` + ownLabels("minio"), "", false},
		{existing, "old", `"labels": {"app": "minions"}`, "", false},
		{existing, "old", `"labels": {"app": "minio"}`, ownSet("ashlar"), false},
	} {
		err := renderBeside(t, c.claim, c.metadata, c.sets, chart, "--set=auth.existingSecret=a,replicas=1,"+c.set)
		if (err != nil) != c.rejected || err != nil && !strings.Contains(err.Error(), "Import from MinIO") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// conditionalParent writes a chart with the disabled subcharts hot and cold.
func conditionalParent(t *testing.T, values string) string {
	parent := t.TempDir()
	check(t, os.CopyFS(parent+"/charts/ashlar", os.DirFS(chart)))
	write(t, parent+"/Chart.yaml", `{apiVersion: v2, name: parent, version: 1.0.0, dependencies: [
  {name: ashlar, version: ">=0.0.0-0", alias: hot, condition: hot.enabled}, {name: ashlar, version: ">=0.0.0-0", alias: cold, condition: cold.enabled}]}`)
	own := "{enabled: false, replicas: 1, auth: {existingSecret: a}, " + values + "}"
	write(t, parent+"/values.yaml", "hot: "+own+"\ncold: "+own)
	return parent
}

func TestSubchartDoesNotGetTheClaimsOfAnother(t *testing.T) {
	needHelm(t)
	parent := conditionalParent(t, "")
	for _, c := range []struct {
		set, sets string
		rejected  bool
	}{
		{"cold.enabled=true", "", true},
		{"hot.enabled=true", "", false},
		{"cold.enabled=true,cold.fullnameOverride=app-ashlar", "", false},
		{"cold.enabled=true", ownSet("cold"), false},
	} {
		err := renderBeside(t, "data-app-ashlar-0", `"labels": `+ownLabels("hot"), c.sets, parent, "--set", c.set)
		if (err != nil) != c.rejected || err != nil && !strings.Contains(err.Error(), `belong to the subchart "hot"`) {
			t.Errorf("%+v: %v", c, err)
		}
	}

	owner := func(alias string) object { // for tools that only render
		return parse(t, run(t, "helm", "template", "app", parent, "--set", alias+".enabled=true"))["ConfigMap/app-ashlar-owner"]
	}
	hot := owner("hot")
	if hot["immutable"] != true || at(hot, "metadata", "annotations", "helm.sh/resource-policy") != "keep" || reflect.DeepEqual(hot["data"], owner("cold")["data"]) {
		t.Errorf("Kubernetes would let cold replace %v", hot)
	}
}

func TestParentTurnsDefaultsOff(t *testing.T) {
	needHelm(t)
	parent := conditionalParent(t, "resources: false, blockVolumes: {count: 1, group: false}")
	pod := at(parse(t, run(t, "helm", "template", "app", parent, "--set=hot.enabled=true"))["StatefulSet/app-ashlar"], "spec", "template", "spec")
	if at(pod, "containers", 0, "resources") != nil || at(pod, "securityContext", "supplementalGroups") != nil {
		t.Errorf("the pod is %v", pod)
	}
}

func TestImportJobVerifiesAndMarksTheReleasesNames(t *testing.T) {
	job := read(t, importJob)
	if !strings.Contains(job, "--final, --verify]") {
		t.Error("the Job does not compare the data")
	}
	for _, line := range regexp.MustCompile(`(?m)^[^#\n]*ashlar(-client|-auth|:9000).*`).FindAllString(job, -1) {
		if !strings.Contains(line, "# EDIT") {
			t.Errorf("no mark in %s", line)
		}
	}
}
