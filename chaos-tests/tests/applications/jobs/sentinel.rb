# The options of redis-rb for the Sentinel ports of the proxies.

def sentinel_options
  sentinels = ENV.fetch("SENTINELS").split.map do |sentinel|
    host, port = sentinel.split(":")
    { host: host, port: Integer(port) }
  end
  { url: "redis://mymaster/#{File.basename(ENV.fetch("REDIS_URL"))}", sentinels: sentinels, role: :master }
end
