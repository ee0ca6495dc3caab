# Machines with disks and a kernel of their own, for libvirt and VirtualBox: docs/lab.md.
# Which machines, lab/vagrant/plan.py says; how each is reached, this writes down for
# inventories/vagrant.py.
require "fileutils"
require "json"
require "open3"

project = __dir__
python = File.join(project, ".venv", "bin", "python")
python = "python3.15" unless File.executable?(python)
said, complaint, status = Open3.capture3(python, "-m", "lab.vagrant.plan", chdir: project)
abort("Vagrantfile: #{complaint.lines.last}") unless status.success?
plan = JSON.parse(said)
box = plan["box"]
records = File.join(plan["folder"], "machines.d")

declare = lambda do
  said, status = Open3.capture2e(python, "-m", "lab.vagrant.declare", chdir: project)
  raise Vagrant::Errors::VagrantError.new, said unless status.success?
end

# At the first boot only: a key that changes later is for a person to look at.
write_record = lambda do |machine, wanted|
  file = File.join(records, "#{wanted["name"]}.json")
  host_key = ""
  machine.communicate.execute("cat /etc/ssh/ssh_host_ed25519_key.pub") do |stream, text|
    host_key << text if stream == :stdout
  end
  seen = File.exist?(file) ? JSON.parse(File.read(file))["host_key"] : nil
  if seen && seen != host_key.strip
    raise Vagrant::Errors::VagrantError.new,
          "#{wanted["name"]}: its SSH host key is another than when the machine was made"
  end
  ssh = machine.ssh_info
  FileUtils.mkdir_p(plan["folder"], mode: 0o700)
  FileUtils.mkdir_p(records)
  File.write("#{file}.new", JSON.pretty_generate(
    wanted.merge(
      "provider" => machine.provider_name.to_s,
      "user" => ssh[:username],
      "key" => ssh[:private_key_path].first,
      "host_key" => host_key.strip
    )
  ))
  File.rename("#{file}.new", file)
  declare.call
end

Vagrant.configure("2") do |config|
  config.vm.box = box["name"]
  config.vm.box_url = "file://#{box["file"]}" unless box["file"].empty?
  unless box["url"].empty?
    config.vm.box_url = box["url"]
    config.vm.box_download_checksum_type = "sha256"
    config.vm.box_download_checksum = box["sha256"]
  end
  config.vm.box_check_update = false
  config.vm.guest = :debian unless box["file"].empty?
  config.vm.boot_timeout = 600
  config.vm.synced_folder ".", "/vagrant", disabled: true

  plan["machines"].each do |wanted|
    config.vm.define wanted["name"] do |node|
      node.vm.network "private_network", ip: wanted["address"], libvirt__dhcp_enabled: false,
                                         libvirt__forward_mode: "none"
      # Not vm.hostname: it would give the machine's own name the address 127.0.2.1.
      node.vm.provision "names", type: "shell", run: "always", args: [wanted["name"], plan["hosts_file"]],
                                 inline: <<~'SCRIPT'
        printf '%s\n' "$1" >/etc/hostname
        hostname "$1"
        printf '%s' "$2" >/etc/hosts
      SCRIPT
      if box["file"].empty?
        # What a run would refuse on a public box, fixed as its messages say.
        node.vm.provision "obstacles", type: "shell", args: [wanted["address"].sub(/\d+$/, "0/24")],
                                       inline: <<~'SCRIPT'
          for unit in kdump kdump-tools; do systemctl disable --now "$unit" 2>/dev/null || :; done
          if systemctl is-active --quiet firewalld; then
            firewall-cmd --permanent --zone=trusted --add-source="$1" && firewall-cmd --reload
          fi
        SCRIPT
      end
      node.trigger.after :up, :reload, :resume do |trigger|
        trigger.ruby { |_, machine| write_record.call(machine, wanted) }
      end
      node.trigger.after :destroy do |trigger|
        trigger.ruby do |_, _|
          FileUtils.rm_f(File.join(records, "#{wanted["name"]}.json"))
          declare.call
        end
      end

      node.vm.provider :libvirt do |libvirt|
        libvirt.uri = "qemu:///system"
        libvirt.driver = plan["accelerator"]
        libvirt.memory = plan["memory_mib"]
        libvirt.cpus = plan["cpus"]
        libvirt.graphics_type = "none"
        libvirt.video_type = "none"
        if plan["accelerator"] == "kvm"
          libvirt.cpu_mode = "host-passthrough"
        else
          # The oldest with instructions for AES, which the emulator does in one step.
          libvirt.cpu_mode = "custom"
          libvirt.cpu_model = "Westmere"
        end
        unless box["kernel"].empty?
          libvirt.kernel = box["kernel"]
          libvirt.initrd = box["initrd"]
          libvirt.cmd_line = box["cmd_line"]
          libvirt.serial type: "file",
                         source: { path: File.join(plan["consoles"], "#{wanted["name"]}.log") }
          # The box made here has all that a machine needs, so nothing is let out.
          libvirt.management_network_mode = "none"
        end
        wanted["disks"].each do |disk|
          libvirt.storage :file, type: "qcow2", size: "#{disk["gib"]}G", bus: "virtio",
                                 serial: disk["serial"]
        end
      end

      node.vm.provider :virtualbox do |virtualbox, override|
        override.vm.box = "debian/bookworm64" unless box["file"].empty?
        override.vm.box_url = nil unless box["file"].empty?
        virtualbox.memory = plan["memory_mib"]
        virtualbox.cpus = plan["cpus"]
        wanted["disks"].each_with_index do |disk, index|
          port = index + 1
          file = File.join(plan["folder"], "virtualbox", "#{disk["serial"]}.vdi")
          unless File.exist?(file)
            virtualbox.customize ["createmedium", "disk", "--filename", file,
                                  "--size", disk["gib"] * 1024]
          end
          virtualbox.customize ["storageattach", :id, "--storagectl", "SATA Controller",
                                "--port", port, "--device", 0, "--type", "hdd", "--medium", file]
          virtualbox.customize ["setextradata", :id,
                                "VBoxInternal/Devices/ahci/0/Config/Port#{port}/SerialNumber",
                                disk["serial"]]
        end
      end
    end
  end
end
