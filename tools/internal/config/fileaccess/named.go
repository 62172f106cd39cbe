package fileaccess

import (
	"reflect"
	"strings"
)

// NamedIn returns the files that a service's configuration names: the values of all keys that end in "-file",
// in any table.
func NamedIn(config any) []string { return namedIn(reflect.ValueOf(config), "") }

func namedIn(v reflect.Value, key string) (files []string) {
	switch v.Kind() {
	case reflect.String:
		if strings.HasSuffix(key, "-file") && v.String() != "" {
			return []string{v.String()}
		}
	case reflect.Pointer:
		return namedIn(v.Elem(), key)
	case reflect.Slice:
		for i := range v.Len() {
			files = append(files, namedIn(v.Index(i), key)...)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if key, _, _ := strings.Cut(v.Type().Field(i).Tag.Get("toml"), ","); key != "" && key != "-" {
				files = append(files, namedIn(v.Field(i), key)...)
			}
		}
	}
	return files
}
