package signon_test

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"path"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	ber "github.com/go-asn1-ber/asn1-ber"
	"github.com/go-ldap/ldap/v3"
)

type attributes = map[string][]string

// tree has the imitated directory's entries besides bob, and its limits.
type tree struct {
	bobDN   string // uid=bob,dc=test if empty
	entries map[string]attributes
	// gone has entries that do not exist. Any other name is that of an empty group.
	gone []string
	// A search returns at most sizeLimit entries, and valuesLimit values of memberOf. Zero is no limit.
	sizeLimit, valuesLimit int
	// failing is the number of the request that gets an error, as providers.requests counts them.
	failing int
}

func berText(s string) *ber.Packet {
	return ber.NewString(ber.ClassUniversal, ber.TypePrimitive, ber.TagOctetString, s, "")
}

func berList(class ber.Class, tag ber.Tag, children ...*ber.Packet) *ber.Packet {
	packet := ber.Encode(class, ber.TypeConstructed, tag, nil, "")
	for _, c := range children {
		packet.AppendChild(c)
	}
	return packet
}

func (p *providers) serveLDAP(conn net.Conn, request *ber.Packet) {
	p.requests++
	send := func(tag ber.Tag, children ...*ber.Packet) {
		_, _ = conn.Write(berList(ber.ClassUniversal, ber.TagSequence, request.Children[0], berList(ber.ClassApplication, tag, children...)).Bytes())
	}
	op, tag, code := request.Children[1], ber.Tag(ldap.ApplicationSearchResultDone), ldap.LDAPResultSuccess
	switch {
	case op.Tag == ldap.ApplicationBindRequest:
		tag = ldap.ApplicationBindResponse
		if given := op.Children[2].Data.String(); given != password && given != "" {
			code = ldap.LDAPResultInvalidCredentials
		}
	case p.down, p.requests == p.tree.failing:
		code = ldap.LDAPResultUnavailable
	default:
		code = p.search(op, func(dn string, found *ber.Packet) { send(ldap.ApplicationSearchResultEntry, berText(dn), found) })
	}
	send(tag, ber.NewInteger(ber.ClassUniversal, ber.TypePrimitive, ber.TagEnumerated, code, ""), berText(""), berText(""))
}

func (p *providers) search(op *ber.Packet, send func(dn string, found *ber.Packet)) (code int) {
	base, subtree := strings.ToLower(op.Children[0].Data.String()), op.Children[1].Value != int64(ldap.ScopeBaseObject)
	if slices.Contains(p.tree.gone, base) {
		return ldap.LDAPResultNoSuchObject
	}
	all := map[string]attributes{base: {}}
	maps.Copy(all, p.tree.entries)
	if p.bob != nil {
		all[cmp.Or(p.tree.bobDN, "uid=bob,dc=test")] = p.bob
	}
	sent := 0
	for dn, entry := range all {
		if dn != base && !(subtree && strings.HasSuffix(dn, ","+base)) || !matches(op.Children[6], entry) {
			continue
		}
		sent++
		if p.tree.sizeLimit > 0 && sent > p.tree.sizeLimit {
			return ldap.LDAPResultSizeLimitExceeded
		}
		send(dn, p.tree.selected(entry, op.Children[7].Children))
	}
	return ldap.LDAPResultSuccess
}

func (t tree) selected(entry attributes, wanted []*ber.Packet) *ber.Packet {
	found := ber.NewSequence("")
	for _, w := range wanted {
		name, span, ranged := strings.Cut(w.Data.String(), ";range=")
		values := entry[name]
		if name == "memberOf" && t.valuesLimit > 0 && (ranged || len(values) > t.valuesLimit) {
			from, _ := strconv.Atoi(strings.TrimSuffix(span, "-*")) // zero without a range
			values = values[from:]
			if len(values) > t.valuesLimit {
				name, values = fmt.Sprintf("memberOf;range=%d-%d", from, from+t.valuesLimit-1), values[:t.valuesLimit]
			} else {
				name = fmt.Sprintf("memberOf;range=%d-*", from)
			}
		}
		set := berList(ber.ClassUniversal, ber.TagSet)
		for _, v := range values {
			set.AppendChild(berText(v))
		}
		if len(values) > 0 {
			found.AppendChild(berList(ber.ClassUniversal, ber.TagSequence, berText(name), set))
		}
	}
	return found
}

func matches(filter *ber.Packet, entry attributes) bool {
	holds := func(f *ber.Packet) bool { return matches(f, entry) }
	switch filter.Tag {
	case ldap.FilterAnd:
		return !slices.ContainsFunc(filter.Children, func(f *ber.Packet) bool { return !holds(f) })
	case ldap.FilterOr:
		return slices.ContainsFunc(filter.Children, holds)
	case ldap.FilterNot:
		return !holds(filter.Children[0])
	case ldap.FilterPresent:
		return filter.Data.String() == "objectClass" || len(entry[filter.Data.String()]) > 0
	}
	return slices.ContainsFunc(entry[filter.Children[0].Data.String()], func(value string) bool {
		if filter.Tag == ldap.FilterSubstrings {
			_, pattern, _ := strings.Cut(must(ldap.DecompileFilter(filter)), "=")
			return must(path.Match(strings.TrimSuffix(pattern, ")"), value))
		}
		given := filter.Children[1].Data.String()
		return value == given || utf8.ValidString(value) && strings.EqualFold(value, given)
	})
}
