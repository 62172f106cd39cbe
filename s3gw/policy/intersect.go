package policy

import (
	"bytes"
	"encoding/json"
	"slices"
)

// document is a policy as a list of statements that can be compared.
type document struct {
	version        string
	allows, denies []string // compact JSON with sorted elements, and without Sid
}

// readDocument accepts nil, which has no statements.
func readDocument(doc []byte) (d document, ok bool) {
	if doc == nil {
		return d, true
	}
	var root struct {
		Version   string
		Statement json.RawMessage
	}
	if json.Unmarshal(doc, &root) != nil {
		return d, false
	}
	if !bytes.HasPrefix(root.Statement, []byte("[")) {
		root.Statement = slices.Concat([]byte("["), root.Statement, []byte("]"))
	}
	var list []map[string]any
	decoder := json.NewDecoder(bytes.NewReader(root.Statement))
	decoder.UseNumber()
	if decoder.Decode(&list) != nil {
		return d, false
	}
	// The versions before MinIO's differ only in what a variable means.
	if d.version = root.Version; d.version != MinIOVersion && !bytes.Contains(doc, []byte("${")) {
		d.version = "2012-10-17"
	}
	for _, s := range list {
		delete(s, "Sid")
		text, _ := json.Marshal(s) // it was decoded, so it can be encoded
		if s["Effect"] == "Allow" {
			d.allows = append(d.allows, string(text))
		} else {
			d.denies = append(d.denies, string(text))
		}
	}
	return d, true
}

// Intersect returns a document that allows no more than either of two, and denies what either
// denies: it has their common Allow statements and all their Deny statements. Nil stands for no
// document, also in the result. The result is a itself if that has just those statements. If they
// cannot be written as one document, it denies everything.
func Intersect(a, b []byte, kind Kind, bucket string) []byte {
	if bytes.Equal(a, b) {
		return a
	}
	first, okA := readDocument(a)
	second, okB := readDocument(b)
	if !okA || !okB || first.version != second.version && first.denies != nil && second.denies != nil {
		return denyAll(kind)
	}
	allows := slices.DeleteFunc(slices.Clone(first.allows), func(s string) bool {
		return first.version != second.version || !slices.Contains(second.allows, s)
	})
	added := slices.DeleteFunc(second.denies, func(s string) bool { return slices.Contains(first.denies, s) })
	if len(allows) == len(first.allows) && len(added) == 0 {
		return a
	}
	var root struct {
		Version   string `json:",omitempty"`
		Statement []json.RawMessage
	}
	root.Version = first.version
	if len(added) > 0 {
		root.Version = second.version
	}
	for _, s := range slices.Concat(allows, first.denies, added) {
		root.Statement = append(root.Statement, json.RawMessage(s))
	}
	if root.Statement == nil {
		return nil
	}
	doc, err := json.Marshal(root)
	if err == nil {
		_, err = ParseMinIO(doc, kind, bucket)
	}
	if err != nil {
		return denyAll(kind)
	}
	return doc
}

func denyAll(kind Kind) []byte {
	whom := map[Kind]string{Bucket: `"Principal":"*","Resource":"*"`, Identity: `"Resource":"*"`, Trust: `"Principal":{"AWS":"*"}`}
	return []byte(`{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":"*",` + whom[kind] + `}]}`)
}
