package policy

import (
	"slices"
	"strings"
)

// Match is a statement that applies to a request for Action. Statement counts from 0.
type Match struct {
	Statement int
	Action    string
	Decision  Decision
}

// Observed returns a policy that decides like p, and reports each statement that applies
// whenever it is evaluated.
func (p *Policy) Observed(observer func(Match)) *Policy {
	if p == nil {
		return nil
	}
	observed := *p
	observed.observer = observer
	return &observed
}

func (p *Policy) report(r *Request) {
	note := func(i int, d Decision) {
		if d != None {
			p.observer(Match{i, r.Action, d})
		}
	}
	for i := range p.statements {
		note(i, p.statements[i].judge(r))
	}
	if p.minio != nil {
		for i := range p.minio.statements {
			one := minioPolicy{p.minio.statements[i : i+1], p.minio.ofBucket}
			note(i, one.evaluate(r))
		}
	}
}

// ExampleNames returns names that the policy might allow after r.Resource, such as "xxx.jpg" for
// a resource that ends in "/*.jpg". They are candidates for Evaluate, and prove nothing.
func (p *Policy) ExampleNames(r *Request) (names []string) {
	if p == nil {
		return nil
	}
	add := func(resource *pattern, prefix string) {
		if some, _ := resource.matchBelow(prefix, r); some {
			text := strings.TrimPrefix(resource.example(r), s3ARN)
			names = append(names, text[strings.LastIndexByte(text, '/')+1:])
		}
	}
	for _, s := range p.statements {
		if !s.deny && anyMatch(s.actions, lower(r.Action), r) != s.notActions {
			for i := range s.resources {
				add(&s.resources[i], r.Resource)
			}
		}
	}
	if p.minio != nil {
		q := p.minio.question(r)
		for _, s := range p.minio.statements {
			for i := 0; i < len(s.resources) && !s.deny && s.hasAction(q.action); i++ {
				_, resource := s.resources[i].expand(&q)
				add(resource, bytewise(strings.TrimPrefix(r.Resource, s3ARN)))
			}
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "" })
}

// example returns a string that the pattern matches.
func (p *pattern) example(r *Request) string {
	symbols, _ := p.symbols(r)
	var text strings.Builder
	for _, c := range symbols {
		switch c {
		case manyChars:
			text.WriteString("xxx") // the shortest bucket name
		case oneChar:
			text.WriteByte('x')
		default:
			text.WriteRune(c)
		}
	}
	return text.String()
}

// Actions returns the actions that the gateways evaluate, sorted.
func Actions() []string { return slices.Sorted(strings.FieldsSeq(evaluatedActions)) }
