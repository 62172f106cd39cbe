package dev

// With Config.SetupDefaults, the services get what the files of `ashlar setup` give them. Those
// files name no sizes and times, so the services' own defaults are the one source of both.

import (
	"reflect"

	"github.com/pelletier/go-toml/v2"

	"ashlar/placement"
)

// newClusterAsSetup keeps the keys that setup writes, and those that the Config names.
func (c *Config) newClusterAsSetup(dev placement.NewCluster) placement.NewCluster {
	return placement.NewCluster{
		Large: dev.Large, Small: dev.Small, ExpectHosts: dev.ExpectHosts, ExpectDisks: dev.ExpectDisks,
		SmallMax: uint32(c.SmallMax), StripeSize: uint32(c.StripeBytes), OutAfter: dev.OutAfter,
	}
}

// marshalSetKeys encodes a service's configuration without the keys that are not set. An earlier
// release can therefore read it, although it lacks some of today's keys.
func marshalSetKeys(cfg any) ([]byte, error) {
	table, err := tableOf(cfg)
	if err != nil {
		return nil, err
	}
	unset, err := tableOf(reflect.Zero(reflect.TypeOf(cfg)).Interface())
	if err != nil {
		return nil, err
	}
	dropEqual(table, unset)
	return toml.Marshal(table)
}

func tableOf(cfg any) (table map[string]any, err error) {
	text, err := toml.Marshal(cfg)
	if err == nil {
		err = toml.Unmarshal(text, &table)
	}
	return table, err
}

func dropEqual(table, other map[string]any) {
	for key, value := range table {
		if reflect.DeepEqual(value, other[key]) {
			delete(table, key)
		} else if inner, ok := value.(map[string]any); ok {
			otherInner, _ := other[key].(map[string]any)
			dropEqual(inner, otherInner)
		}
	}
}
