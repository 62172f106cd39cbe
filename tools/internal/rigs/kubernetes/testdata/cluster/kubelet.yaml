apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix:///run/$ZONE/containerd.sock
address: $ADDRESS
port: $PORT
healthzPort: 0
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [$ADDRESS]
clusterDomain: cluster.local
podLogsDir: $DIR/$ZONE/logs
volumePluginDir: /run/flex
# The kubelets would remove the cgroups of one another's pods.
cgroupsPerQOS: false
enforceNodeAllocatable: []
# The machine is not the kubelet's own.
protectKernelDefaults: true
oomScoreAdj: 0
failSwapOn: false
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 100Mi}
localStorageCapacityIsolation: false
