# Adds the OVN gateway, docs/gateway.md, as a second container to the agent's pods. In an overlay,
# list it before ../../monitoring.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
- rbac.yaml
patches:
- patch: |
    apiVersion: apps/v1
    kind: DaemonSet
    metadata:
      name: picot-agent
      namespace: picot-system
      annotations: {picot.dev/ovn-gateway: "true"} # deploy/monitoring looks for it
    spec:
      template:
        spec:
          # A gateway without a successor removes its static bindings before it ends.
          terminationGracePeriodSeconds: 90
- target: {kind: DaemonSet, name: picot-agent}
  patch: |
    - op: add
      path: /spec/template/spec/containers/-
      # The container has no probes, and restarts a crashed gateway itself: a pod that is not ready
      # would be deleted in a rollout before the new agent has taken over its ports.
      value:
        name: gateway
        command: [/picot-gateway]
        # Add the other flags for your cluster here.
        args: [--in-cluster, --node-name=$(NODE_NAME), --enable-network-segmentation, --disable-udn-arp-ndp-flood]
        env:
        - name: NODE_NAME
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          seccompProfile: {type: RuntimeDefault}
          capabilities:
            drop: [ALL]
            add: [DAC_OVERRIDE] # the sockets may belong to the user openvswitch
        resources:
          requests: {cpu: 50m, memory: 100Mi}
        volumeMounts:
        - {name: gateway-run, mountPath: /run/picot/gateway}
        - {name: openvswitch, mountPath: /var/run/openvswitch}
        - {name: ovn, mountPath: /var/run/ovn}
        - {name: ovn-ic, mountPath: /var/run/ovn-ic}
    - op: copy # "images" in ../base does not apply to a container that is added here
      from: /spec/template/spec/containers/0/image
      path: /spec/template/spec/containers/1/image
    - op: add # the gateway's lock and control socket, without the agent's sockets
      path: /spec/template/spec/volumes/-
      value: {name: gateway-run, hostPath: {path: /run/picot/gateway, type: DirectoryOrCreate}}
    - op: add
      path: /spec/template/spec/volumes/-
      value: {name: openvswitch, hostPath: {path: /run/openvswitch, type: Directory}}
    - op: add # the databases are in one of these directories
      path: /spec/template/spec/volumes/-
      value: {name: ovn, hostPath: {path: /run/ovn, type: DirectoryOrCreate}}
    - op: add
      path: /spec/template/spec/volumes/-
      value: {name: ovn-ic, hostPath: {path: /run/ovn-ic, type: DirectoryOrCreate}}
