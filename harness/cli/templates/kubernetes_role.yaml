# All rights that splitbrain needs in the namespace of the pods under test, and in that of the fault
# pods if SPLITBRAIN_FAULT_NAMESPACE names another. Whoever may create privileged Jobs controls the
# machines: grant this only to those who may.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: splitbrain
rules:
  - {apiGroups: [""], resources: [pods], verbs: [get, list, watch, delete]}
  - {apiGroups: [""], resources: [pods/exec], verbs: [get, create]}
  - {apiGroups: [""], resources: [pods/log], verbs: [get]}
  - {apiGroups: [""], resources: [pods/eviction], verbs: [create]}
  - {apiGroups: [""], resources: [events], verbs: [list]}
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get]}
  - {apiGroups: [batch], resources: [jobs], verbs: [create, get, list, watch, delete]}
