global:
  checkNewVersion: false
  sendAnonymousUsage: false
entryPoints:
  web:
    address: 127.0.0.1:{port}
ping:
  manualRouting: true
# SETTINGS
