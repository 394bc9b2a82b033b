# The class of picot's Deployments and routers, which must start without the scheduling gate, and of an OVN gateway that
# has no gate. Their pods are scheduled before waiting workloads, but take no room from a running one. Rolling them without
# a surge would not suffice, because Kubernetes schedules a Deployment's new pod while the old one still ends.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: picot-non-preempting
value: 1000000000 # the highest value that Kubernetes allows
preemptionPolicy: Never
description: The pods of picot that never preempt another pod.
