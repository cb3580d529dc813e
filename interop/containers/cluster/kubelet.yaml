apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
featureGates: {KubeletInUserNamespace: true}
cgroupsPerQOS: false
enforceNodeAllocatable: []
oomScoreAdj: 0
maxOpenFiles: 20000
makeIPTablesUtilChains: false
failSwapOn: false
resolvConf: ""
clusterDNS: [10.77.0.1]
clusterDomain: cluster.local
volumePluginDir: /run/cluster/plugins
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
evictionHard: {nodefs.available: "0%"}
imageGCHighThresholdPercent: 100
syncFrequency: 10s
