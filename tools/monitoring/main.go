// Command monitoring writes the dashboards that systemd/dashboards holds, as files
// that Grafana imports.
//
// A dashboard is a list of panels, and a panel is a title, a unit and its queries; see boards.go. Where
// a panel stands follows from its place in the list. Run `go generate` here after a change.
//
// The tests of this package keep consistent what an operator gets: the alerts
// in systemd/alerts, the dashboards and the manual name only metrics, labels and
// health codes that exist, and promtool runs the unit tests of the alerts.
package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
)

//go:generate go run . ../../systemd/dashboards

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: monitoring DIR")
		os.Exit(2)
	}
	for _, b := range boards {
		if err := os.WriteFile(filepath.Join(os.Args[1], b.name+".json"), b.json(), 0o644); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
}

// board is one dashboard.
type board struct {
	name, title string
	// variables are labels that the reader chooses values of, each with the metric that has them.
	variables [][2]string
	panels    []panel
}

// panel is one picture.
type panel struct {
	title, unit string
	// kind is what Grafana calls it; empty: timeseries.
	kind string
	// width is in 24ths of the page, 8 if zero.
	width int
	// queries are PromQL and the name of what it returns, in turn.
	queries []string
	// left colours the number of further failures that the data would survive: red, orange, then green.
	left bool
	// name shows the name of each series instead of its value.
	name bool
}

type object = map[string]any

var source = object{"type": "prometheus", "uid": "${datasource}"}

// panelHeight is in Grafana's rows.
const panelHeight = 7

func (b *board) json() []byte {
	variables := []object{{"name": "datasource", "type": "datasource", "query": "prometheus", "label": "Prometheus"}}
	for _, v := range b.variables {
		variables = append(variables, object{
			"name": v[0], "type": "query", "datasource": source, "query": "label_values(" + v[1] + ", " + v[0] + ")",
			"refresh": 2, "sort": 1, "multi": true, "includeAll": true, "allValue": ".*", "current": object{"text": "All", "value": "$__all"},
		})
	}
	panels, x, y := []object{}, 0, 0
	for i, p := range b.panels {
		width := cmp.Or(p.width, 8)
		if x+width > 24 {
			x, y = 0, y+panelHeight
		}
		panels = append(panels, p.json(i+1, object{"x": x, "y": y, "w": width, "h": panelHeight}))
		x += width
	}
	var out bytes.Buffer
	e := json.NewEncoder(&out)
	e.SetEscapeHTML(false)
	e.SetIndent("", " ")
	if err := e.Encode(object{
		"uid": "ashlar-" + b.name, "title": b.title, "tags": []string{"ashlar"}, "schemaVersion": 39, "editable": true, "refresh": "1m",
		"time": object{"from": "now-24h", "to": "now"}, "templating": object{"list": variables}, "panels": panels,
		"annotations": object{"list": []object{}}, "links": []object{{
			"type": "dashboards", "title": "Ashlar", "tags": []string{"ashlar"}, "asDropdown": true, "includeVars": true, "keepTime": true,
			"icon": "external link", "tooltip": "", "targetBlank": false,
		}},
	}); err != nil {
		panic(err) // there is nothing in it that JSON does not know
	}
	return out.Bytes()
}

func (p *panel) json(id int, at object) object {
	kind := cmp.Or(p.kind, "timeseries")
	now := kind == "stat" || kind == "table"
	targets := []object{}
	for i := 0; i < len(p.queries); i += 2 {
		t := object{"refId": string(rune('A' + i/2)), "datasource": source, "expr": p.queries[i], "legendFormat": p.queries[i+1], "instant": now, "range": !now}
		if kind == "table" {
			t["format"] = "table"
		}
		targets = append(targets, t)
	}
	defaults := object{"unit": p.unit}
	if p.left {
		defaults["color"] = object{"mode": "thresholds"}
		defaults["thresholds"] = object{"mode": "absolute", "steps": []object{
			{"color": "red", "value": nil}, {"color": "orange", "value": 1}, {"color": "green", "value": 2},
		}}
	}
	o := object{
		"id": id, "type": kind, "title": p.title, "gridPos": at, "datasource": source, "targets": targets,
		"fieldConfig": object{"defaults": defaults, "overrides": []object{}},
	}
	switch kind {
	case "stat":
		text := "value"
		if p.name {
			text = "name"
		}
		o["options"] = object{
			"textMode": text, "reduceOptions": object{"calcs": []string{"lastNotNull"}}, "graphMode": "none", "colorMode": "value", "justifyMode": "auto",
			"wideLayout": true, "showPercentChange": false, "percentChangeColorMode": "standard", "orientation": "auto",
		}
	case "table": // the labels say it all
		o["transformations"] = []object{{"id": "organize", "options": object{"excludeByName": object{"Time": true, "Value": true, "job": true, "__name__": true}}}}
	case "timeseries":
		defaults["custom"] = object{"fillOpacity": 10, "showPoints": "never"}
		o["options"] = object{"legend": object{"showLegend": true, "displayMode": "list", "placement": "bottom", "calcs": []string{}}, "tooltip": object{"mode": "multi", "sort": "desc"}}
	}
	return o
}
