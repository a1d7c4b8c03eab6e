{{- if .Values.ingressClass.create }}
{{- $name := include "skein.className" (list . "ingress") }}
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata:
  name: {{ quote $name }}
  labels: {{- include "skein.clusterLabels" . | nindent 4 }}
  annotations:
    ingressclass.kubernetes.io/is-default-class: {{ quote .Values.ingressClass.default }}
spec:
  controller: {{ include "skein.controllerName" (list . "ingress" $name) }}
{{- end }}
{{- if and .Values.gatewayClass.create (.Capabilities.APIVersions.Has "gateway.networking.k8s.io/v1/GatewayClass") }}
{{- $name := include "skein.className" (list . "gateway") }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata:
  name: {{ quote $name }}
  labels: {{- include "skein.clusterLabels" . | nindent 4 }}
spec:
  controllerName: {{ include "skein.controllerName" (list . "gateway" $name) }}
{{- end }}
