//go:build integration

package kubernetes

import (
	"encoding/json"
	"fmt"
	"path"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// The schemas are files of these modules. Nothing of them is compiled, so they are not in go.mod.
const (
	kubernetesModule = "k8s.io/kubernetes@v1.34.3"
	operatorModule   = "github.com/prometheus-operator/prometheus-operator@v0.92.1"
)

func moduleFile(t *testing.T, module, name string) string {
	var found struct{ Dir string }
	check(t, json.Unmarshal([]byte(run(t, "go", "-C", t.TempDir(), "mod", "download", "-json", module)), &found))
	return found.Dir + "/" + name
}

func serviceMonitorDefinition(t *testing.T) string {
	return moduleFile(t, operatorModule, "jsonnet/prometheus-operator/servicemonitors-crd.json")
}

// apiSchemas returns a function that validates a manifest. As the API server, it rejects unknown fields.
func apiSchemas(t *testing.T) func(manifest object) error {
	var api, monitor object
	check(t, json.Unmarshal([]byte(read(t, moduleFile(t, kubernetesModule, "api/openapi-spec/swagger.json"))), &api))
	check(t, json.Unmarshal([]byte(read(t, serviceMonitorDefinition(t))), &monitor))
	definitions := api["definitions"].(object)
	definitions["monitor"] = at(monitor, "spec", "versions", 0, "schema", "openAPIV3Schema")
	// OpenAPI 2 cannot express these.
	definitions["io.k8s.apimachinery.pkg.util.intstr.IntOrString"] = object{"type": []any{"string", "integer"}}
	definitions["io.k8s.apimachinery.pkg.api.resource.Quantity"] = object{"type": []any{"string", "number"}}
	names := map[string]string{"monitoring.coreos.com/v1/ServiceMonitor": "monitor"}
	for name, definition := range definitions {
		rejectUnknown(definition)
		if id, ok := at(definition, "x-kubernetes-group-version-kind", 0).(object); ok {
			names[path.Join(id["group"].(string), id["version"].(string), id["kind"].(string))] = name
		}
	}
	compiler := jsonschema.NewCompiler()
	compiler.DefaultDraft(jsonschema.Draft4)
	check(t, compiler.AddResource("api.json", object{"definitions": definitions}))
	return func(manifest object) error {
		kind := fmt.Sprint(manifest["apiVersion"], "/", manifest["kind"])
		if names[kind] == "" {
			return fmt.Errorf("the API has no %s", kind)
		}
		schema, err := compiler.Compile("api.json#/definitions/" + names[kind])
		if err != nil {
			return err
		}
		return schema.Validate(manifest)
	}
}

func rejectUnknown(schema any) {
	if properties, ok := at(schema, "properties").(object); ok {
		schema.(object)["additionalProperties"] = false
		for _, property := range properties {
			rejectUnknown(property)
			rejectUnknown(at(property, "items"))
		}
	}
}

// at follows keys and indexes, and returns nil if one is missing.
func at(value any, steps ...any) any {
	for _, step := range steps {
		list, _ := value.([]any)
		fields, _ := value.(object)
		if i, ok := step.(int); ok && i < len(list) {
			value = list[i]
		} else {
			value = fields[fmt.Sprint(step)]
		}
	}
	return value
}

func TestManifestsMatchTheAPI(t *testing.T) {
	needHelm(t)
	validate := apiSchemas(t)
	for _, values := range examples(t) {
		for name, manifest := range parse(t, render(t, "--values", values)) {
			if err := validate(manifest); err != nil {
				t.Errorf("%s: %s: %v", values, name, err)
			}
		}
	}
	if err := validate(parse(t, read(t, importJob))["Job/import-minio"]); err != nil {
		t.Errorf("%s: %v", importJob, err)
	}
	text := render(t, "--values", "testdata/values/everything.yaml")
	for _, fault := range []struct{ manifest, right, wrong string }{
		{"StatefulSet/ashlar", "preStop", "preStopp"},
		{"StatefulSet/ashlar", "containerPort: 9000", `containerPort: "9000"`},
		{"PodDisruptionBudget/ashlar", "policy/v1", "policy/v1beta1"},
		{"ServiceMonitor/ashlar", "sourceLabels", "source_labels"},
	} {
		if manifest := parse(t, strings.ReplaceAll(text, fault.right, fault.wrong))[fault.manifest]; manifest == nil || validate(manifest) == nil {
			t.Errorf("%s is missing, or valid with %s", fault.manifest, fault.wrong)
		}
	}
}
