package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// A container serves plain HTTP, so no example may publish a port beyond loopback or the Kubernetes cluster.
func TestExamplesPublishNoPort(t *testing.T) {
	read := func(path string, into any) []byte {
		text, err := os.ReadFile(path)
		if err == nil && into != nil {
			err = yaml.Unmarshal(text, into)
		}
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	var ports []string
	files, _ := filepath.Glob("compose*.yaml")
	for _, path := range files {
		var compose struct {
			Services map[string]struct {
				Ports   []string
				Network string `yaml:"network_mode"`
			}
		}
		read(path, &compose)
		for name, service := range compose.Services {
			ports = append(ports, service.Ports...)
			if service.Network == "host" {
				t.Errorf("%s: %s has the host's network", path, name)
			}
		}
	}
	inCompose := len(ports)
	pages, _ := filepath.Glob("../../docs/*/*.md")
	run, publish := regexp.MustCompile(`(?:docker|podman) run (?:.*\\\n)*.*`), regexp.MustCompile(` (?:-p|--publish)[ =](\S+)| (-P|--net(?:work)?[ =]host)\b`)
	for _, path := range append(pages, "../../README.md") {
		for _, command := range run.FindAllString(string(read(path, nil)), -1) {
			for _, flag := range publish.FindAllStringSubmatch(command, -1) {
				ports = append(ports, flag[1]+flag[2])
			}
		}
	}
	if inCompose == 0 || len(ports) == inCompose {
		t.Errorf("only these ports were found: %q", ports)
	}
	for _, port := range ports {
		if !strings.HasPrefix(port, "127.0.0.1:") {
			t.Errorf("an example publishes %s", port)
		}
	}

	type ingress struct{ Enabled bool }
	var chart struct {
		Service struct{ Type string }
		Ingress ingress
		Console struct{ Ingress ingress }
	}
	read("chart/values.yaml", &chart)
	if chart.Service.Type != "ClusterIP" || chart.Ingress.Enabled || chart.Console.Ingress.Enabled {
		t.Errorf("the chart's defaults: %+v", chart)
	}
}
