// Package kubernetes tests the Helm chart and the Compose file of a cluster. It has only tests.
//
// By default they render the chart and validate the result against the API's schemas. The build
// tag "kubernetes" adds the campaign, which installs the chart on a real control plane with three
// kubelets. That needs root and cgroup v1, and runs in namespaces and a cgroup of its own, without
// a route out of them. Only the cluster's DNS server and the pause image are the test's own.
package kubernetes
