package importer

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"ashlar/tools/internal/importer/minioiam"
)

const arnPrefix = "arn:aws:s3:::"

type statement = map[string]any

// editPolicy returns a policy with the statements for which keep is true, nil if there are none.
// The document has been parsed before.
func editPolicy(doc []byte, keep func(statement) bool) []byte {
	var p map[string]any
	decoder := json.NewDecoder(bytes.NewReader(doc))
	decoder.UseNumber()
	if decoder.Decode(&p) != nil {
		return doc
	}
	all, isList := p["Statement"].([]any)
	if !isList {
		all = []any{p["Statement"]}
	}
	var kept []statement
	for _, s := range all {
		if s, ok := s.(statement); ok && keep(s) {
			kept = append(kept, s)
		}
	}
	p["Statement"] = kept
	if kept == nil {
		return nil
	}
	doc, _ = json.Marshal(p) // it was JSON
	return doc
}

func allowsSomething(doc []byte) bool {
	return editPolicy(doc, func(s statement) bool { return s["Effect"] != "Deny" }) != nil
}

// denials returns a policy with only the Deny statements, or nil if there are none.
func denials(doc []byte) []byte {
	return editPolicy(doc, func(s statement) bool { return s["Effect"] == "Deny" })
}

// lacksDenials reports whether the source's policy has a Deny statement that the destination's lacks.
func (a *access) lacksDenials() bool {
	has, _, _ := minioiam.BucketPolicy(a.has, a.bucket, false) // in the form of want, or nil
	has = denials(has)
	return editPolicy(denials(a.want), func(s statement) bool {
		text, _ := json.Marshal(s) // it was JSON
		return !bytes.Contains(has, text)
	}) != nil
}

// exempt lets the import's own user pass the denials of a policy, which may forbid all writes.
func exempt(doc []byte, user string) []byte {
	if user == "" || denials(doc) == nil {
		return doc
	}
	return editPolicy(doc, func(s statement) bool {
		const operator = "StringNotEqualsIgnoreCaseIfExists" // one that policies hardly have
		conditions, ok := s["Condition"].(statement)
		if !ok {
			conditions = statement{}
		}
		if s["Effect"] == "Deny" && conditions[operator] == nil {
			conditions[operator] = statement{"aws:userid": user}
			s["Condition"] = conditions
		}
		return true
	})
}

// stringsOf returns the strings of a policy element, which is one string or a list.
func stringsOf(element any) (list []string) {
	all, isList := element.([]any)
	if !isList {
		all = []any{element}
	}
	for _, value := range all {
		if text, ok := value.(string); ok {
			list = append(list, text)
		}
	}
	return list
}

// wordsOf identifies a policy whatever the order of its lists, which MinIO chooses at random.
func wordsOf(doc []byte) string {
	words := strings.Split(string(doc), `"`)
	slices.Sort(words)
	return strings.Join(words, " ")
}

// openedPrefixes returns the prefixes of all keys that a policy could allow something for, whatever
// its conditions. A permission on the bucket, such as listing it, concerns each key.
func openedPrefixes(doc []byte, bucket string) (prefixes []string) {
	editPolicy(doc, func(s statement) bool {
		if s["Effect"] == "Deny" || slices.Equal(stringsOf(s["Action"]), []string{"s3:GetBucketLocation"}) {
			return false
		}
		if s["NotResource"] != nil {
			prefixes = append(prefixes, "")
		}
		for _, resource := range stringsOf(s["Resource"]) {
			pattern, isObject := strings.CutPrefix(resource, arnPrefix+bucket+"/")
			if !isObject {
				pattern = ""
			} else if end := strings.IndexAny(pattern, "*?$"); end >= 0 {
				pattern = pattern[:end]
			}
			prefixes = append(prefixes, pattern)
		}
		return false
	})
	return prefixes
}

// renamed returns the policy of the bucket from for a bucket with the name to.
func renamed(doc []byte, from, to string) (out []byte, err error) {
	if from == to {
		return doc, nil
	}
	rename := func(resource string) string {
		path, isS3 := strings.CutPrefix(resource, arnPrefix)
		bucket, _, hasKey := strings.Cut(path, "/")
		start, isOpen := strings.CutSuffix(bucket, "*")
		switch {
		case !isS3 || bucket == "*":
		case bucket == from:
			return arnPrefix + to + path[len(bucket):]
		case isOpen && strings.HasPrefix(from, start) && !hasKey:
			return arnPrefix + to + "*"
		default:
			err = fmt.Errorf("its resource %q cannot be written for the name %s: set the policy yourself", resource, to)
		}
		return resource
	}
	out = editPolicy(doc, func(s statement) bool {
		for name, element := range s {
			if strings.EqualFold(name, "Resource") || strings.EqualFold(name, "NotResource") {
				resources := stringsOf(element)
				for i := range resources {
					resources[i] = rename(resources[i])
				}
				s[name] = resources
			}
		}
		return true
	})
	return out, err
}

// testsTags reports whether a policy has a condition on the tags of stored objects.
func testsTags(doc []byte) bool {
	doc = editPolicy(doc, func(statement) bool { return true }) // that decodes escaped letters
	return bytes.Contains(bytes.ToLower(doc), []byte("existingobjecttag"))
}
