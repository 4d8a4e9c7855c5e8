# redis-rb in Sentinel mode. driver.py describes the interface to the test.

require "redis"
require_relative "sentinel"

redis = Redis.new(**sentinel_options, timeout: 15, connect_timeout: 1, reconnect_attempts: 0)
$stdout.sync = true
$stdin.each_line do |line|
  name, number = line.split
  if name == "send"
    redis.set("item:#{number}", Integer(number)**2)
    File.write(ENV.fetch("DONE"), "#{number}\n", mode: "a")
  end
  puts "ok #{redis.get("item:#{number}") if name == "result"}"
rescue StandardError => e
  warn e.full_message
  puts "error #{e.inspect}"
end
